/**
 * `quantd retry`: resumes runs that have failed or were cancelled.
 *
 *   <data>/runs ──▶ the daemon queues each again, with today's hub token ──▶ their events
 */

import type { Command } from 'commander';
import { FaultError } from '../../proto/fault.ts';
import { mayRetry, type RunRecord } from '../../proto/formats/run-record.ts';
import { connect, dataDirectory } from '../client/daemon.ts';
import { eventsOfRun, readRuns } from '../client/run-files.ts';
import { commandFaults } from '../faults.ts';
import { print, printJson } from '../format.ts';
import { type Shared, verboseOption, withShared } from '../options/shared-options.ts';
import { hubOf, hubTokenOption } from '../options/source-options.ts';
import { withProgramName } from '../program-name.ts';
import { isQuiet } from '../run/quiet-view.ts';
import { followRun } from '../run/show-run.ts';
import { runNumber } from './runs.ts';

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
    const hub = hubOf({ hubUrl, hubTokenFile }, request.kind === 'publish' ? 'upload' : 'download');
    // A daemon that has just started has resumed a paused run by itself.
    const isLive = status.runs.some((live) => live.run === run);
    if (!isLive) await client.ask('POST', `/v1/runs/${run}/continue`, hub);
    if (json) printJson({ type: 'retrying', run });
    else print([withProgramName(`run ${run} is queued again: quantd attach ${run}`)]);
  }
  for (const { run, request } of options.detach ? [] : records) {
    const code = await followRun(eventsOfRun(client, status.dataDirectory, run), run, {
      out: process.stdout,
      err: process.stderr,
      json,
      isQuiet: isQuiet(request, options),
      isVerbose: options.verbose === true,
      machine: status.name,
    });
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
