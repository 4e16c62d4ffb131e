/** Hands a request to a daemon, and shows its run. */

import { readdirSync, readFileSync } from 'node:fs';
import { shellWord } from '../../proto/encoding/escape.ts';
import { exitCodes, type FaultMessage } from '../../proto/fault.ts';
import type { RunRequest, RunSubmission } from '../../proto/requests/requests.ts';
import type { Client } from '../client/client.ts';
import { clusterClient } from '../client/cluster-client.ts';
import { type Connection, connect, connectOwn } from '../client/daemon.ts';
import { writeLines } from '../format.ts';
import type { OptionsOf, withQueueOptions } from '../options/shared-options.ts';
import { confirmRun, type Terminal } from './confirm-run.ts';
import { explainFault } from './run-doctor.ts';
import { detachRun, showRun } from './show-run.ts';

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
    if (options.yes === true || (await confirmRun(client, request, terminal))) {
      const notify =
        options.notify === undefined
          ? undefined
          : { command: options.notify, directory: process.cwd() };
      const submission = { request, isSolo: options.solo, isBeside: options.now, notify };
      const present = options.detach === true ? detachRun : show;
      process.exitCode = await present(client, submission, terminal);
    } else {
      writeLines(process.stderr, ['nothing was written']);
      process.exitCode = exitCodes.interrupted;
    }
  } finally {
    await connection.close();
  }
}

// A notice about which daemon executes the run, if the user might expect another.

async function whichDaemon({ client, status, isNew }: Connection): Promise<string[]> {
  if (isNew) {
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
