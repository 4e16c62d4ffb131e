/** The daemons of a home lab, and what the system says about their processes. */

import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from '../../cli/client/client.ts';
import type { Status } from '../../proto/reports/status.ts';
import { type Daemon, startDaemon } from '../support/cluster.ts';
import { providePackage } from '../support/install/test-package.ts';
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

/** Installs a package into a home of its own, as install.sh does. @returns what stands for `quantd` there */
export function installInto(
  home: string,
  tarball: string,
  { script = join(providePackage(), 'install.sh'), variables = {} } = {},
): Installation {
  mkdirSync(home, { recursive: true });
  const environment = {
    HOME: home,
    XDG_CONFIG_HOME: home,
    XDG_DATA_HOME: home,
    QUANTD_NO_MODIFY_PATH: '1',
    ...variables,
  };
  const env = { ...process.env, ...environment, QUANTD_DATA: join(home, 'unused') };
  execFileSync('sh', [script, tarball], { env });
  return { program: [join(home, '.local/bin/quantd')], environment };
}

export interface Installation {
  readonly program: readonly string[];
  readonly environment: Environment;
}

/** Runs a command of an installed quantd, which may fail. */
export function runInstalled(
  { program: [command = ''], environment }: Installation,
  data: string,
  ...args: string[]
): Promise<{ readonly code: number; readonly output: string }> {
  const env = { ...process.env, ...environment, QUANTD_DATA: data };
  return new Promise((resolve) => {
    execFile(command, args, { env, maxBuffer: 2 ** 28 }, (error, stdout, stderr) =>
      resolve({ code: Number(error?.code ?? 0), output: stdout + stderr }),
    );
  });
}
