/** The daemons of a home lab, and what the system says about their processes. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from '../../cli/client/client.ts';
import type { Status } from '../../proto/events/events.ts';
import { type Daemon, startDaemon } from '../support/cluster.ts';
import { mustRunQuantd } from '../support/quantd.ts';

export const WAIT = { timeout: 120_000, interval: 100 };
// USER_HZ is 100 on every Linux that Node supports.
const TICK_MS = 10;

type Environment = Readonly<Record<string, string>>;

/** Machines with one thread each, whose data directories are `at(name)`. */
export function labIn(at: (name: string) => string, environment: Environment = {}) {
  const start = (name: string, args: readonly string[]): Promise<Daemon> =>
    startDaemon([...args, '--name', name], { data: at(name), environment });
  return {
    start,
    up: (name: string, ...args: string[]) =>
      start(name, ['up', '--listen', '127.0.0.1:0', '--threads', '1', ...args]),
    join: ({ token }: Pick<Daemon, 'token'>, name: string, ...args: string[]) =>
      start(name, ['join', token, '--threads', '1', ...args]),
  };
}

/** Runs a command that must succeed on that machine. @returns its output */
export async function typeOn({ data }: Pick<Daemon, 'data'>, ...args: string[]): Promise<string> {
  return (await mustRunQuantd(args, { data })).stdout;
}

export function statusOf({ data }: Pick<Daemon, 'data'>): Promise<Status> {
  return new Client(join(data, 'api.sock')).status();
}

/** The time that all threads of a process have used. */
export function processorMs(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').replace(/.*\) /s, '').split(' ');
  return TICK_MS * (Number(fields[11]) + Number(fields[12]));
}

/** Resident memory without mapped files. */
export function anonymousBytes(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const sizes = [...status.matchAll(/^Rss(?:Anon|Shmem):\s+(\d+) kB$/gm)];
  return sizes.reduce((sum, [, kibibytes]) => sum + 1024 * Number(kibibytes), 0);
}
