/**
 * The runs, attach, cancel and retry commands.
 *
 *   <data>/runs, the daemon ──▶ a table, or the events of one run
 */

import { hostname } from 'node:os';
import { type Command, InvalidArgumentError } from 'commander';
import { FaultError } from '../../proto/fault.ts';
import {
  hasEnded,
  isOpen,
  isUpload,
  mayRetry,
  type RunRecord,
} from '../../proto/formats/run-record.ts';
import { handledFaults } from '../../proto/handled-faults.ts';
import { linesOf } from '../../proto/reports/run-lines.ts';
import { ReportedFault } from '../client/client.ts';
import { connect, dataDirectory, findDaemon } from '../client/daemon.ts';
import { eventsOfRun, readHistory, readRuns } from '../client/run-files.ts';
import { commandFaults } from '../faults.ts';
import { print, printJson, printVerbatim } from '../format.ts';
import { type Shared, verboseOption, withShared } from '../options/shared-options.ts';
import { hubOf, hubTokenOption } from '../options/source-options.ts';
import { withProgramName } from '../program-name.ts';
import { followRun, screenFor, showEvents } from '../run/show-run.ts';
import { outcomeOf } from '../views/run-outcome.ts';
import { type ListedRun, renderRuns } from '../views/runs-view.ts';

// This many finished runs fit on a screen.
const ENDED_SHOWN = 10;

export function addRunsCommands(program: Command): void {
  withShared(
    program
      .command('runs')
      .description('list runs, with their files, scores, warnings and failures')
      .option('--all', 'include older runs'),
  ).action(async ({ data, json, all }) => {
    const directory = dataDirectory(data);
    const status = (await findDaemon(directory))?.status;
    // Read after the daemon has answered, so that a run that ends meanwhile counts as ended.
    const records = readRuns(directory);
    const recent = records.filter(hasEnded).slice(-ENDED_SHOWN);
    // A failure stays in sight until it has been dealt with.
    const shown = records.filter(
      (record) => all || !hasEnded(record) || recent.includes(record) || mayRetry(record, records),
    );
    const lines = linesOf(shown, status?.runs, new Date()).map((line, at): ListedRun => {
      const record = shown[at] as RunRecord;
      const events = isOpen(record) ? [] : readHistory(directory, record.run);
      const { folder, published, typed: command } = record;
      const retries = mayRetry(record, records);
      return { ...line, ...outcomeOf(events), folder, published, command, mayRetry: retries };
    });
    if (json === true) for (const line of lines) printJson({ type: 'run', ...line });
    else if (lines.length > 0) printVerbatim(renderRuns(lines, process.stdout.columns));
    else if (status?.runs.length)
      print(['only --solo runs or plans are active: see quantd status']);
    else print([`no run has been started in ${directory}`]);
  });
  withShared(
    program
      .command('attach')
      .description('follow a run; Ctrl-C does not stop it')
      .argument('[run]', 'its number (default: the current run, or the last one)', runNumber)
      .addOption(verboseOption()),
  ).action(attach);
  withShared(
    program
      .command('cancel')
      .description('stop a run; quantd retry resumes it')
      .argument('[run]', 'its number in quantd runs', runNumber)
      .option('--all', 'stop every run that is running or waiting'),
  ).action(async (wanted, options, command) => {
    if ((wanted === undefined) !== (options.all === true)) {
      command.error('error: either a run number or --all is needed');
    }
    const { client, status } = await connect(options);
    // The last first, so that none starts when the one before it stops.
    const runs = wanted === undefined ? status.runs.map(({ run }) => run).reverse() : [wanted];
    if (runs.length === 0 && options.json !== true) print(['no run is running or waiting']);
    for (const run of runs) {
      await client.stop(run).catch((error: unknown) => {
        const hasGone =
          error instanceof ReportedFault && error.fault.code === handledFaults.noSuchRun.code;
        if (wanted !== undefined || !hasGone) throw error;
      });
      if (options.json === true) printJson({ type: 'cancelled', run });
      else print([`run ${run} is stopping; quantd retry ${run} continues it`]);
    }
  });
}

export function runNumber(text: string): number {
  if (/^[1-9]\d{0,14}$/.test(text)) return Number(text);
  throw new InvalidArgumentError('It must be a run number from quantd runs.');
}

async function attach(
  wanted: number | undefined,
  options: Shared & { verbose?: true },
): Promise<void> {
  const directory = dataDirectory(options.data);
  const records = readRuns(directory);
  const record =
    wanted === undefined ? presentOf(records) : records.find(({ run }) => run === wanted);
  if (record === undefined && wanted === undefined) {
    print([`no run has been started in ${directory}`]);
  } else if (record !== undefined && !isOpen(record)) {
    const machine = (await findDaemon(directory))?.status.name ?? hostname();
    const events = readHistory(directory, record.run);
    // On a full disk only the record could be written.
    const hasFault = record.fault === undefined || events.at(-1)?.type === 'fault';
    const screen = screenFor(record.request, options, machine);
    showEvents(hasFault ? events : [...events, { type: 'fault', ...record.fault }], screen);
    process.exitCode = record.fault?.exit ?? 0;
  } else {
    const { client, status } = await connect(options);
    const run = record?.run ?? wanted ?? 0;
    const events = eventsOfRun(client, directory, run);
    const [line] = linesOf(record ? [record] : [], status.runs, new Date());
    const attached = {
      ...screenFor(record?.request, options, status.name),
      secondsBefore: line?.seconds,
    };
    process.exitCode = await followRun(events, run, attached);
  }
}

/** The run that `attach` follows: the current one, else the next, else the last. */
function presentOf(records: readonly RunRecord[]): RunRecord | undefined {
  return records.find(({ state }) => state === 'runs') ?? records.find(isOpen) ?? records.at(-1);
}

export function addRetryCommand(program: Command): void {
  const retry = program
    .command('retry')
    .description('resume runs that have failed or were cancelled')
    .argument('[runs...]', 'their numbers in quantd runs', addNumber)
    .option('--failed', 'resume every run that has failed')
    .option('--detach', 'return immediately; quantd attach follows a run')
    .addOption(verboseOption())
    .addOption(hubTokenOption());
  withShared(retry).action(async (numbers, options, command) => {
    const wanted = [...new Set(numbers)];
    if (wanted.length > 0 === (options.failed === true))
      command.error('error: either run numbers or --failed is needed');
    const all = readRuns(dataDirectory(options.data));
    const records = options.failed
      ? all.filter((record) => record.state === 'failed' && mayRetry(record, all))
      : wanted.map((run) => findRetriable(run, all));
    if (records.length > 0) await retryRuns(records, options);
    else if (options.json !== true) print(['no run has failed']);
  });
}

interface RetryOptions extends Shared {
  readonly detach?: true;
  readonly verbose?: true;
  readonly hubTokenFile?: string;
}

/** All are queued before the first is shown, so that they outlive this terminal. */
async function retryRuns(records: readonly RunRecord[], options: RetryOptions): Promise<void> {
  const { json = false, hubTokenFile } = options;
  const { client, status } = await connect(options);
  for (const { run, request } of records) {
    const hubUrl = 'hub' in request ? request.hub?.url : undefined;
    const hub = hubOf({ hubUrl, hubTokenFile }, isUpload(request) ? 'upload' : 'download');
    // A daemon that has just started has resumed a paused run by itself.
    const isLive = status.runs.some((live) => live.run === run);
    if (!isLive) await client.ask('POST', `/v1/runs/${run}/continue`, hub);
    if (json) printJson({ type: 'retrying', run });
    else print([withProgramName(`run ${run} is queued again: quantd attach ${run}`)]);
  }
  for (const { run, request } of options.detach ? [] : records) {
    const screen = screenFor(request, options, status.name);
    const code = await followRun(eventsOfRun(client, status.dataDirectory, run), run, screen);
    process.exitCode ||= code;
  }
}

function addNumber(text: string, earlier: number[] = []): number[] {
  return [...earlier, runNumber(text)];
}

/** @throws FaultError unless the run can be resumed */
function findRetriable(run: number, all: readonly RunRecord[]): RunRecord {
  const record = all.find((each) => each.run === run);
  if (record !== undefined && mayRetry(record, all)) return record;
  const reasons: Partial<Record<RunRecord['state'], string>> = {
    done: 'is done',
    runs: `has not ended: quantd attach ${run} follows it`,
    waits: `has not ended: quantd attach ${run} follows it`,
  };
  const reason = record && (reasons[record.state] ?? 'has been repeated by a later run');
  throw new FaultError(commandFaults.badUsage, {
    why: `run ${run} ${reason ?? 'does not exist'}`,
    hint: 'quantd runs lists the runs that have failed',
  });
}
