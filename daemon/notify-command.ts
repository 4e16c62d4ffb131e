/** Runs the command of `--notify` when a run has ended. */

import { placeOf, type RunRecord } from '../proto/formats/run-record.ts';
import { system } from './adapters/system/system.ts';
import type { Log } from './ports/index.ts';

/** The command runs in the folder where the user typed it, with the result in its environment. */
export function runNotifyCommand(record: RunRecord, log: Log): void {
  const { notify: wanted, run, state, request, fault, folder, published } = record;
  if (wanted === undefined) return;
  const told = {
    QUANTD_RUN: String(run),
    QUANTD_STATE: state,
    QUANTD_KIND: request.kind,
    QUANTD_SOURCE: placeOf(request),
    QUANTD_FOLDER: folder ?? '',
    QUANTD_REPOSITORY: published?.repository ?? '',
    QUANTD_URL: published?.url ?? '',
    QUANTD_WHY: fault === undefined ? '' : `${fault.code} ${fault.what}`,
  };
  const fail = (why: string): void => {
    log.write('warn', `the --notify command failed: ${why}`, { run });
  };
  const child = system.startShell(wanted.command, wanted.directory, { ...process.env, ...told });
  child.once('error', (error) => fail(error.message));
  child.once('exit', (code, signal) => {
    if (code !== 0) fail(`it exited with ${signal ?? code}`);
  });
  child.unref();
}
