/**
 * Runs commands: runs, attach, cancel.
 *
 *   <data>/runs, the daemon ──▶ a table, or the events of one run
 */

import { hostname } from 'node:os';
import { type Command, InvalidArgumentError } from 'commander';
import { hasEnded, type RunRecord } from '../proto/run-record.ts';
import { connect, dataDirectory, findDaemon } from './daemon.ts';
import { print, printJson } from './format.ts';
import { followRun, showEvents } from './run-command.ts';
import { readRuns, readStory } from './run-files.ts';
import { linesOf } from './run-lines.ts';
import { renderRuns } from './runs-view.ts';
import { type Shared, withShared } from './shared-options.ts';

// A screen has room for so many runs that have ended.
const ENDED_SHOWN = 10;

export function addRunsCommands(program: Command): void {
  withShared(
    program
      .command('runs')
      .description('list runs: running, waiting, done and failed')
      .option('--all', 'include those that ended long ago'),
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
    else if (lines.length > 0) print(renderRuns(lines));
    else print([`no run was begun in ${directory}`]);
  });
  withShared(
    program
      .command('attach')
      .description('follow a run; Ctrl-C does not stop it')
      .argument('[run]', 'its number (default: the current run, or the last one)', runNumber),
  ).action(attach);
  withShared(
    program
      .command('cancel')
      .description('stop a run; the same command continues it')
      .argument('<run>', 'its number in quantd runs', runNumber),
  ).action(async (run, options) => {
    const { client } = await connect(options);
    await client.stop(run);
    if (options.json === true) printJson({ type: 'cancelled', run });
    else print([`run ${run} is stopping; the same command continues it`]);
  });
}

function runNumber(text: string): number {
  if (/^[1-9]\d{0,14}$/.test(text)) return Number(text);
  throw new InvalidArgumentError('It is a number of quantd runs.');
}

async function attach(wanted: number | undefined, options: Shared): Promise<void> {
  const directory = dataDirectory(options.data);
  const records = readRuns(directory);
  const record =
    wanted === undefined ? presentOf(records) : records.find(({ run }) => run === wanted);
  const screen = { out: process.stdout, err: process.stderr, json: options.json === true };
  if (record === undefined && wanted === undefined) {
    print([`no run was begun in ${directory}`]);
  } else if (record !== undefined && (hasEnded(record) || record.state === 'stopped')) {
    const machine = (await findDaemon(directory))?.status.name ?? hostname();
    showEvents(readStory(directory, record.run), { ...screen, machine });
    process.exitCode = record.fault?.exit ?? 0;
  } else {
    const { client, status } = await connect(options);
    const run = record?.run ?? wanted ?? 0;
    process.exitCode = await followRun(client, run, { ...screen, machine: status.name });
  }
}

/** The run that `attach` follows: the current one, else the next, else the last. */
function presentOf(records: readonly RunRecord[]): RunRecord | undefined {
  const isOpen = (record: RunRecord): boolean => !hasEnded(record) && record.state !== 'stopped';
  return records.find(({ state }) => state === 'runs') ?? records.find(isOpen) ?? records.at(-1);
}
