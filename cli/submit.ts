/** Submit: hands a request to a daemon, and shows its run. */

import { exitCodes, type FaultMessage } from '../proto/fault.ts';
import type { RunRequest, RunSubmission } from '../proto/requests.ts';
import type { Client } from './client.ts';
import { connect, connectOwn } from './daemon.ts';
import { explainFault } from './doctor.ts';
import { writeLines } from './format.ts';
import { mayBegin, type Terminal } from './plan-command.ts';
import { detachRun, showRun } from './run-command.ts';
import type { OptionsOf, withQueueOptions } from './shared-options.ts';
import { whichDaemon } from './which-daemon.ts';

type RunOptions = OptionsOf<typeof withQueueOptions<[], { yes?: true }>>;
type Show = (client: Client, submission: RunSubmission, terminal: Terminal) => Promise<number>;

/** Sets the exit code of the process. */
export async function submit(
  options: RunOptions,
  request: RunRequest,
  show: Show = showRun,
): Promise<void> {
  const ram = options.ram ?? options.maxBufferSize;
  const begin = options.solo === true ? connectOwn : connect;
  const connection = await begin({ ...options, ram });
  const { client, status } = connection;
  const json = options.json === true;
  if (!json && options.solo !== true && process.stderr.isTTY) {
    const lines = await whichDaemon(connection);
    if (lines.length > 0) writeLines(process.stderr, lines);
  }
  const terminal = {
    in: process.stdin,
    out: process.stdout,
    err: process.stderr,
    json,
    machine: status.name,
    explain: (fault: FaultMessage) => explainFault(fault, status.dataDirectory, request),
  };
  try {
    if (options.yes === true || (await mayBegin(client, request, terminal))) {
      const notify =
        options.notify === undefined
          ? undefined
          : { command: options.notify, directory: process.cwd() };
      const submission = { request, isSolo: options.solo, isBeside: options.now, notify };
      const present = options.detach === true ? detachRun : show;
      process.exitCode = await present(client, submission, terminal);
    } else {
      writeLines(process.stderr, ['nothing was made']);
      process.exitCode = exitCodes.interrupted;
    }
  } finally {
    await connection.close();
  }
}
