/** Finds the process that holds a data directory, a folder or a port. */

import { readFile, readlink } from 'node:fs/promises';
import { type IncomingMessage, request } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { namesIn } from '../adapters/disk/file-access.ts';
import { isAlive, type LockOwner, readOwner, whoWeAre } from '../adapters/disk/lock-owner.ts';
import { system } from '../adapters/system/system.ts';
import { socketPath } from '../settings.ts';

// Longer than the daemon tries its members (cluster/connectivity-check.ts), shorter than the command waits.
const ANSWER_MS_MAX = 6000;
const LISTENS = '0A';

export const textOf = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '');

/** The answer of the running daemon; undefined if there is none, or if it refuses or stays silent. */
export async function askDaemon<Answer>(
  directory: string,
  path: string,
  body?: object,
): Promise<Answer | undefined> {
  if ((await lockHolder(directory))?.isSuspended === true) return undefined;
  try {
    const socket = await system.localApi.connect(socketPath(directory));
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      const method = body === undefined ? 'GET' : 'POST';
      const signal = AbortSignal.timeout(ANSWER_MS_MAX);
      request({ createConnection: () => socket, path, method, signal }, resolve)
        .on('error', reject)
        .end(JSON.stringify(body));
    });
    return answer.statusCode === 200 ? ((await json(answer)) as Answer) : undefined;
  } catch {
    return undefined;
  }
}

interface Holder extends LockOwner {
  /** If not, it is in another container or on another machine, and may have ended. */
  readonly isHere: boolean;
  readonly isSuspended: boolean;
}

/** Who has the lock of a folder; undefined if nobody has. */
export async function lockHolder(folder: string): Promise<Holder | undefined> {
  const owner =
    readOwner(await textOf(join(folder, 'lock'))) ??
    readOwner(await textOf(join(folder, 'lock-owner')));
  if (owner === undefined) return undefined;
  const self = whoWeAre();
  const isHere =
    owner.boot === undefined || (owner.boot === self.boot && owner.namespace === self.namespace);
  // Otherwise: this machine has been restarted since.
  const hasEnded = isHere ? !isAlive(owner) : owner.host === self.host && owner.boot !== self.boot;
  const isSuspended = isHere && /^State:\s+T/m.test(await textOf(`/proc/${owner.pid}/status`));
  return hasEnded ? undefined : { ...owner, isHere, isSuspended };
}

/** Who listens at a TCP port; undefined if nobody does, or the system has no /proc. */
export async function portHolder(port: number): Promise<string | undefined> {
  const table = (await textOf('/proc/net/tcp')) + (await textOf('/proc/net/tcp6'));
  const ending = `:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  const inode = table
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .find(([, address, , state]) => state === LISTENS && address?.endsWith(ending))?.[9];
  if (inode === undefined) return undefined;
  for (const pid of (await namesIn('/proc')).filter((name) => /^\d+$/.test(name))) {
    const files = (await namesIn(`/proc/${pid}/fd`)).map((fd) =>
      readlink(`/proc/${pid}/fd/${fd}`).catch(() => ''),
    );
    if ((await Promise.all(files)).includes(`socket:[${inode}]`)) {
      return `${(await textOf(`/proc/${pid}/comm`)).trim()} (process ${pid})`;
    }
  }
  return 'a program of another user';
}
