/**
 * The runs, attach and cancel commands.
 *
 *   <data>/runs, the daemon ──▶ a table, or the events of one run
 */

import { hostname } from 'node:os';
import { type Command, InvalidArgumentError } from 'commander';
import { stageLabels } from '../../proto/events/stage-labels.ts';
import { hasEnded, type RunRecord } from '../../proto/formats/run-record.ts';
import { handledFaults } from '../../proto/handled-faults.ts';
import { linesOf, type RunLine } from '../../proto/reports/run-lines.ts';
import { ReportedFault } from '../client/client.ts';
import { connect, dataDirectory, findDaemon } from '../client/daemon.ts';
import { eventsOfRun, isOpen, readHistory, readRuns } from '../client/run-files.ts';
import { print, printJson, secondsText, tableText, wrapped } from '../format.ts';
import { type Shared, verboseOption, withShared } from '../options/shared-options.ts';
import { pathText } from '../path-text.ts';
import { isQuiet } from '../run/quiet-view.ts';
import { followRun, showEvents } from '../run/show-run.ts';
import { machinesText, outputsText, stateLabel } from '../views/overview-view.ts';

// This many finished runs fit on a screen.
const ENDED_SHOWN = 10;

export function addRunsCommands(program: Command): void {
  withShared(
    program
      .command('runs')
      .description('list runs: running, waiting, done and failed')
      .option('--all', 'include older runs'),
  ).action(async ({ data, json, all }) => {
    const directory = dataDirectory(data);
    const status = (await findDaemon(directory))?.status;
    // Read after the daemon has answered, so that a run that ends meanwhile counts as ended.
    const records = readRuns(directory);
    const old = all === true ? [] : records.filter(hasEnded).slice(0, -ENDED_SHOWN);
    const lines = linesOf(
      records.filter((record) => !old.includes(record)),
      status?.runs,
      new Date(),
    );
    if (json === true) for (const line of lines) printJson({ type: 'run', ...line });
    else if (lines.length > 0) print(renderRuns(lines, process.stdout.columns));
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
      .description('stop a run; repeat its command to resume it')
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
      else print([`run ${run} is stopping; the same command continues it`]);
    }
  });
}

function runNumber(text: string): number {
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
  const screen = {
    out: process.stdout,
    err: process.stderr,
    json: options.json === true,
    isQuiet: record !== undefined && isQuiet(record.request, options),
    isVerbose: options.verbose === true,
  };
  if (record === undefined && wanted === undefined) {
    print([`no run has been started in ${directory}`]);
  } else if (record !== undefined && !isOpen(record)) {
    const machine = (await findDaemon(directory))?.status.name ?? hostname();
    showEvents(readHistory(directory, record.run), { ...screen, machine });
    process.exitCode = record.fault?.exit ?? 0;
  } else {
    const { client, status } = await connect(options);
    const run = record?.run ?? wanted ?? 0;
    const events = eventsOfRun(client, directory, run);
    const [line] = linesOf(record ? [record] : [], status.runs, new Date());
    const attached = { ...screen, machine: status.name, secondsBefore: line?.seconds };
    process.exitCode = await followRun(events, run, attached);
  }
}

/** The run that `attach` follows: the current one, else the next, else the last. */
function presentOf(records: readonly RunRecord[]): RunRecord | undefined {
  return records.find(({ state }) => state === 'runs') ?? records.find(isOpen) ?? records.at(-1);
}

// Renders a table of runs, with the reason below each line that has one.

const HEAD = ['run', 'state', 'since', 'took', 'done', 'what'];
const INDENT = ' '.repeat(5);
const RIGHT = [0, 3, 4];

function renderRuns(lines: readonly RunLine[], columns: number | undefined): string[] {
  const rows = lines.map((line) => [
    String(line.run),
    line.stage === 'stopping' ? 'stopping' : stateLabel(line.state),
    timeText(line.since),
    line.seconds > 0 ? secondsText(line.seconds) : '',
    line.share === null ? '' : `${Math.floor(100 * line.share)} %`,
    whatText(line),
  ]);
  const [head = '', ...table] = tableText([HEAD, ...rows], RIGHT);
  const body = lines.flatMap((line, index) => [table[index] ?? '', ...whyText(line)]);
  return [head, ...body.flatMap((text) => wrapped(text, columns, INDENT))];
}

function whyText({ why, state, fault }: RunLine): string[] {
  const hint = state === 'failed' && fault?.hint ? [fault.hint] : [];
  return [...(why === null ? [] : [why]), ...hint.map((text) => `hint: ${text}`)].map(
    (text) => INDENT + text,
  );
}

function whatText(line: RunLine): string {
  const { kind, source, out, stage, secondsLeft, machines } = line;
  const place = out === null ? '' : ` in ${pathText(out)}`;
  const left = secondsLeft === null ? '' : `, ${secondsText(secondsLeft)} left`;
  const part = stage === null || stage === 'stopping' ? '' : ` (${stageLabels(stage)}${left})`;
  return `${kind} ${pathText(source)}${outputsText(line)}${place}${machinesText(machines)}${part}`;
}

/** `2026-12-24 06:12`, in local time. */
function timeText(iso: string): string {
  // Swedish dates have the form of ISO 8601.
  return new Date(iso).toLocaleString('sv-SE').slice(0, 16);
}
