/** Hands a request to a daemon, and shows its run. */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { shellWord } from '../../proto/encoding/escape.ts';
import { exitCodes, type FaultMessage } from '../../proto/fault.ts';
import { isTrial, type TypedCommand } from '../../proto/formats/run-record.ts';
import { isOffAfterMismatch, type LimitsView } from '../../proto/reports/upkeep.ts';
import { parseLimits } from '../../proto/requests/limit-options.ts';
import type { RunRequest, RunSubmission } from '../../proto/requests/requests.ts';
import { type Client, ReportedFault } from '../client/client.ts';
import { clusterClient } from '../client/cluster-client.ts';
import { type Connection, type ConnectOptions, connect, connectOwn } from '../client/daemon.ts';
import { eventsOfRun, readRuns } from '../client/run-files.ts';
import { print, printJson, writeLines, writeWrapped } from '../format.ts';
import type { OptionsOf, withQueueOptions } from '../options/shared-options.ts';
import { withProgramName } from '../program-name.ts';
import { renderFault } from '../views/fault-view.ts';
import { checkRun, type RunCheck } from './check-run.ts';
import { confirmRun, type Terminal } from './confirm-run.ts';
import { separateNames } from './model-names.ts';
import { explainFault } from './run-doctor.ts';
import { detachRun, followRun, screenFor, showRun } from './show-run.ts';

interface ListOptions {
  readonly keepGoing?: true;
  /** The models as they were typed, one for each request. */
  readonly sources?: readonly string[];
}

export type RunOptions = OptionsOf<typeof withQueueOptions<[], { yes?: true; spread?: true }>> &
  ListOptions;
type Show = (client: Client, submission: RunSubmission, terminal: Terminal) => Promise<number>;

/** Queues the requests in their order, if all are valid or with `--keep-going`. Sets the exit code of the process. */
export async function submit(
  options: RunOptions,
  wanted: RunRequest | readonly RunRequest[],
  show: Show = showRun,
): Promise<void> {
  const asked = [wanted].flat();
  const connection = await connectFor(options);
  const { client, status } = connection;
  const json = options.json === true;
  if (!json && options.solo !== true && process.stderr.isTTY) {
    const lines = await whichDaemon(connection, options.data !== undefined);
    if (lines.length > 0) writeWrapped(process.stderr, lines);
  }
  if (!json) noteFolder(asked);
  warnOfUnmetLimits(connection, withRam(options));
  const terminalOf = (request: RunRequest): Terminal => ({
    ...screenFor(request, options, status.name),
    in: process.stdin,
    explain: (fault: FaultMessage) => explainFault(fault, status.dataDirectory, request),
  });
  try {
    await warnOfUnmetGpu(client, options.gpu);
    const checks = await checkRuns(connection, asked, options);
    const refusals = reportRefusals(checks, options);
    const named = separateNames(
      asked,
      checks.map(({ model }) => model),
    );
    const requests = named.filter((_, at) => checks[at]?.fault === undefined);
    for (const request of options.yes === true ? [] : requests) {
      if (await confirmRun(client, request, terminalOf(request))) continue;
      writeLines(process.stderr, ['nothing was written']);
      process.exitCode = exitCodes.interrupted;
      return;
    }
    const submissions = requests.map((request): RunSubmission => {
      const at = named.indexOf(request);
      return { request, typed: typedCommand(options, at, request !== asked[at]) };
    });
    const exit = await startRuns(connection, submissions, options, show, terminalOf);
    process.exitCode = exit || (refusals[0]?.exit ?? 0);
  } finally {
    await connection.close();
  }
}

/** Finds or starts the daemon that the options ask for. */
export function connectFor(options: RunOptions): Promise<Connection> {
  return (options.solo === true ? connectOwn : connect)(withRam(options));
}

function withRam(options: RunOptions): RunOptions {
  return { ...options, ram: options.ram ?? options.maxBufferSize };
}

/** A daemon that was running already keeps its own threads and memory. */
function warnOfUnmetLimits({ status }: Connection, { threads, ram }: ConnectOptions): void {
  const wanted = parseLimits({ threads, ram });
  const unmet = [
    ...((wanted.threads ?? status.threads) === status.threads ? [] : [`--threads ${threads}`]),
    ...((wanted.ramBytes ?? status.ramBytes) === status.ramBytes ? [] : [`--ram ${ram}`]),
  ].join(' ');
  if (unmet === '') return;
  const text = `${unmet} does not apply, because a daemon is already running. To change its limits: quantd limits ${unmet}`;
  writeWrapped(process.stderr, [`warning  ${withProgramName(text)}`]);
}

/** A daemon that was running already keeps its card, and one run cannot turn on a card that has computed wrongly. */
async function warnOfUnmetGpu(client: Client, given: string | undefined): Promise<void> {
  if (given === undefined) return;
  const { gpu } = (await client.ask('GET', '/v1/limits')) as LimitsView;
  const wanted = parseLimits({ gpu: given }).gpu;
  // A daemon of an earlier version uses no card.
  if ((gpu?.choice ?? 'off') === (wanted === 'on' ? 'all' : wanted)) return;
  const why = isOffAfterMismatch(gpu)
    ? `the card is off: ${gpu.why}. To try it again`
    : 'a daemon is already running. To change its limits';
  const text = `--gpu ${given} does not apply, because ${why}: quantd limits --gpu ${given}`;
  writeWrapped(process.stderr, [`warning  ${withProgramName(text)}`]);
}

/** `--out x.gguf` looks like a file, but is a folder if the run may have several outputs. */
function noteFolder([request]: readonly RunRequest[]): void {
  if (request?.kind !== 'quantize' || request.file !== undefined) return;
  if (!request.out.endsWith('.gguf') || existsSync(request.out)) return;
  const note = `note     ${request.out} will be a folder: --out names a file only for a single type or size, without --recipe`;
  print([note]);
}

/** @returns the exit code of the first run that fails */
async function startRuns(
  { client, status }: Connection,
  submissions: readonly RunSubmission[],
  { notify: command, solo, now, detach, spread }: RunOptions,
  show: Show,
  terminalOf: (request: RunRequest) => Terminal,
): Promise<number> {
  const notify = command === undefined ? undefined : { command, directory: process.cwd() };
  const how = { isSolo: solo, isBeside: now, isSpread: spread, notify };
  const present = detach === true ? detachRun : show;
  // Several runs are all queued before the first is shown, so that they outlive this terminal.
  const isDry = submissions.some(({ request }) => isTrial(request));
  const isQueued = submissions.length > 1 && !detach && !solo && !isDry;
  const numbers = [];
  for (const submission of isQueued ? submissions : []) {
    numbers.push(await enqueue(client, { ...submission, ...how }));
  }
  let exit = 0;
  for (const [index, submission] of submissions.entries()) {
    const [run, terminal] = [numbers[index], terminalOf(submission.request)];
    const code = await (run === undefined
      ? present(client, { ...submission, ...how }, terminal)
      : followRun(eventsOfRun(client, status.dataDirectory, run), run, terminal));
    exit ||= code;
    if (code === exitCodes.interrupted && !isQueued) break;
  }
  return exit;
}

/**
 * A run that starts at once, in the foreground, reports its own mistakes.
 * @throws the first fault, unless the command has `--keep-going`
 */
async function checkRuns(
  { client, status }: Connection,
  requests: readonly RunRequest[],
  { detach, now, keepGoing }: RunOptions,
): Promise<RunCheck[]> {
  const live = new Set(status.runs.map(({ run }) => run));
  const mayWait = live.size > 0 && now !== true;
  if (!mayWait && detach !== true && requests.length === 1) return [];
  const records = readRuns(status.dataDirectory).filter(({ run }) => live.has(run));
  const ahead = records.map(({ request }) => request);
  const checks = [];
  for (const request of requests) {
    const check = await checkRun(client, request, ahead);
    if (check.fault !== undefined && !keepGoing) {
      const others = requests.length > 1 ? '; to queue the other models, add --keep-going' : '';
      throw new ReportedFault({ ...check.fault, hint: `${check.fault.hint}${others}` });
    }
    checks.push(check);
  }
  return checks;
}

/** @returns the faults of the models that `--keep-going` leaves out */
function reportRefusals(
  checks: readonly RunCheck[],
  { json, sources }: RunOptions,
): FaultMessage[] {
  return checks.flatMap(({ fault }, at) => {
    if (fault === undefined) return [];
    const source = sources?.[at];
    if (json) printJson({ type: 'skipped', source, fault });
    else
      writeLines(process.stderr, [
        `skipping ${source}`,
        ...renderFault(fault, process.stderr.columns),
      ]);
    return fault;
  });
}

/** The command without its other models, unless they decide this one's name, or their words have a second meaning. */
function typedCommand({ sources = [] }: RunOptions, at: number, isRenamed: boolean): TypedCommand {
  const args = process.argv.slice(2);
  const others = sources.filter((_, other) => other !== at);
  const isUnique = (word: string): boolean => args.indexOf(word) === args.lastIndexOf(word);
  const dropped = isRenamed || !others.every(isUnique) ? [] : others;
  return { args: args.filter((word) => !dropped.includes(word)), directory: process.cwd() };
}

async function enqueue(
  client: Client,
  { request, ...options }: RunSubmission,
): Promise<number | undefined> {
  for await (const event of client.run(request, options)) {
    if (event.type === 'accepted') return event.run;
  }
  return undefined;
}

// A notice about which daemon executes the run, if the user might expect another.

async function whichDaemon(
  { client, status, isNew }: Connection,
  isChosen: boolean,
): Promise<string[]> {
  if (isNew) {
    if (isChosen) return [];
    const [other] = otherCoordinators(status.dataDirectory);
    if (other === undefined) return [];
    return [
      `quantd up is running with another data directory; to use its machines: --data ${shellWord(other)}`,
    ];
  }
  if (status.manner !== undefined) return [];
  const { state, members } = await clusterClient(client).view();
  if (state !== 'member') return [];
  const coordinator = members.find(({ role }) => role === 'coordinator')?.name ?? 'the coordinator';
  return [`this machine works for ${coordinator}: run the command there to use all machines`];
}

/** The data directories, other than `own`, in which this user runs `quantd up`. Linux only. */
function otherCoordinators(own: string): string[] {
  try {
    return readdirSync('/proc').flatMap((pid) => {
      const args = /^\d+$/.test(pid) ? argsOf(pid) : [];
      const after = (word: string): string | undefined => args[args.indexOf(word) + 1];
      const isUp = args.includes('--peering') && after('--peering') === 'up';
      const data = isUp ? after('--data') : undefined;
      return data === undefined || data === own ? [] : [data];
    });
  } catch {
    return [];
  }
}

/** The arguments of a process; none if it has ended or belongs to another user. */
function argsOf(pid: string): string[] {
  try {
    // Only the owner of a process can read its folder.
    readdirSync(`/proc/${pid}/fd`);
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
  } catch {
    return [];
  }
}
