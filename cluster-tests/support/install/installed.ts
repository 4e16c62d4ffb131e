/**
 * Installed: a user of this machine who installs quantd, and has no compiler.
 *
 *   a Node build ──▶ makeUser ──▶ run words as that user, in a home of awkward letters
 *
 * Where the tests run as root the user is another, who owns nothing but the home; elsewhere it is
 * the one who runs them.
 */

import { type ChildProcessByStdio, execFileSync, spawn, spawnSync } from 'node:child_process';
import { chownSync, cpSync, mkdirSync, realpathSync, symlinkSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import process from 'node:process';
import type { Readable, Writable } from 'node:stream';
import { untilWeDie } from '../privileges.ts';
import { makeScratch, type Run } from '../quantd.ts';

// This is `nobody`, since a service needs a user with a name.
const PLAIN_USER = 65_534;
const RUN_MS_MAX = 500_000;

export interface User {
  readonly home: string;
  /** The folder of this user's commands. */
  readonly tools: string;
  /** A command by its name or path; `npm` and `quantd` are found where they were installed. */
  run(argv: readonly string[], environment?: Readonly<Record<string, string>>): Promise<Run>;
  /** The same, and who calls talks with it. */
  start(argv: readonly string[]): Started;
  /** Gives a copy of a file or a folder to the user. */
  give(path: string, name: string): string;
  remove(): Promise<void>;
}

export type Started = ChildProcessByStdio<Writable, Readable, null>;

export interface Surroundings {
  /** Commands that this user finds beside Node and npm. */
  readonly commands?: readonly string[];
  /** What stands before it all, to enter a network. */
  readonly before?: readonly string[];
  /** The folder of another npm than this machine's; null for a user without npm. */
  readonly npm?: string | null;
}

/** Where npm keeps itself beside this machine's Node. */
function npmFolder(): string {
  const command = (process.env['PATH'] ?? '')
    .split(delimiter)
    .flatMap((folder) => {
      try {
        return [realpathSync(join(folder, 'npm'))];
      } catch {
        return [];
      }
    })
    .at(0);
  if (command === undefined) throw new Error('no npm in the PATH');
  return dirname(dirname(command));
}

/** @param node the binary that this user has as `node`, if any */
export async function makeUser(
  node: string | undefined,
  { commands = [], before: outer = [], npm = npmFolder() }: Surroundings = {},
): Promise<User> {
  const scratch = await makeScratch('user');
  const isRoot = process.getuid?.() === 0;
  const own = (path: string): void => {
    if (isRoot) chownSync(path, PLAIN_USER, PLAIN_USER);
  };
  const tools = join(scratch.path, 'bin');
  const home = join(scratch.path, 'Zoë Müller');
  for (const folder of [tools, home]) mkdirSync(folder);
  own(scratch.path);
  own(home);
  // Copies, for what root has installed for itself others may not read.
  if (node !== undefined) linkOrCopy(realpathSync(node), join(tools, 'node'));
  if (npm !== null) {
    linkOrCopy(npm, join(scratch.path, 'npm'));
    symlinkSync('../npm/bin/npm-cli.js', join(tools, 'npm'));
  }
  for (const command of ['sh', ...commands]) {
    const path = execFileSync('which', [command], { encoding: 'utf8' }).trim();
    symlinkSync(path, join(tools, command));
  }
  const prefix = join(home, 'npm packages');
  const ids = [`--reuid=${PLAIN_USER}`, `--regid=${PLAIN_USER}`, '--clear-groups'];
  const before = [...outer, ...(isRoot ? ['setpriv', ...ids, ...untilWeDie.slice(1)] : [])];
  const environment = {
    HOME: home,
    PATH: [join(prefix, 'bin'), tools].join(delimiter),
    NO_COLOR: '1',
    npm_config_prefix: prefix,
    npm_config_update_notifier: 'false',
  };
  const full = (argv: readonly string[], more = {}): readonly string[] => {
    const variables = Object.entries({ ...environment, ...more });
    // What changes user and network is not in this PATH.
    const clean = ['/usr/bin/env', '-i', ...variables.map(([name, value]) => `${name}=${value}`)];
    return [...before, ...clean, ...argv];
  };
  return {
    home,
    tools,
    run: (argv, more) => run(full(argv, more), home),
    start: (argv) => {
      const [command = '', ...args] = full(argv);
      return spawn(command, args, { cwd: home, stdio: ['pipe', 'pipe', 'inherit'] });
    },
    give: (path, name) => {
      const target = join(home, name);
      cpSync(path, target, { recursive: true });
      return target;
    },
    remove: scratch.remove,
  };
}

/** Hard links are much quicker, but need both paths on one file system. */
function linkOrCopy(from: string, to: string): void {
  if (spawnSync('cp', ['-RlT', from, to]).status !== 0) execFileSync('cp', ['-RT', from, to]);
}

function run([command = '', ...args]: readonly string[], home: string): Promise<Run> {
  const child = spawn(command, args, {
    cwd: home,
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: RUN_MS_MAX,
  });
  let stdout = '';
  let stderr = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    stdout += text;
  });
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr += text;
  });
  return new Promise((resolve, reject) => {
    child.on('error', reject);
    child.on('close', (code, signal) => resolve({ code, signal, stdout, stderr }));
  });
}
