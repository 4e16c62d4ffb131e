/** Tells whether a program is running from a folder, whichever data directory it uses. */

import { spawnSync } from 'node:child_process';
import {
  closeSync,
  existsSync,
  openSync,
  readdirSync,
  readFileSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { join } from 'node:path';
import { codeOf } from '../../proto/system-faults.ts';
import { isWindows } from './layout.ts';

interface Process {
  readonly pid: string;
  readonly commandLine: string;
}

export function isInUse(path: string): boolean {
  if (!existsSync(path)) return false;
  if (isWindows) return statSync(path).isDirectory() ? hasLoadedFile(path) : isLoaded(path);
  const prefix = `${realpathSync(path)}/`;
  return listProcesses().some(({ commandLine }) => commandLine.includes(prefix));
}

/** The ids of the processes that the entry file has started. Their command lines do not say which version they are. */
export function listCommands(entry: string): string[] {
  if (isWindows || !existsSync(entry)) return [];
  const names = [entry, realpathSync(entry)];
  return listProcesses()
    .filter(({ commandLine }) => names.some((name) => commandLine.includes(name)))
    .map(({ pid }) => pid);
}

function listProcesses(): Process[] {
  if (process.platform !== 'linux') {
    // In other locales, ps escapes the letters of a name such as Zoë.
    const env = { ...process.env, LC_ALL: 'en_US.UTF-8' };
    const { stdout } = spawnSync('/bin/ps', ['-axww', '-o', 'pid,args'], { encoding: 'utf8', env });
    return [...stdout.matchAll(/^ *(\d+) (.*)/gm)].map(([, pid = '', commandLine = '']) => ({
      pid,
      commandLine,
    }));
  }
  // A minimal Linux has no ps.
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map((pid) => ({ pid, commandLine: readCommandLine(pid) }));
}

function readCommandLine(pid: string): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8');
  } catch {
    // The process has exited.
    return '';
  }
}

function hasLoadedFile(folder: string): boolean {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.(node|exe)$/.test(name))
    .some((name) => isLoaded(join(folder, name)));
}

/** Windows refuses to open a loaded program or addon for writing. */
function isLoaded(file: string): boolean {
  try {
    closeSync(openSync(file, 'r+'));
    return false;
  } catch (error) {
    return codeOf(error) === 'EBUSY';
  }
}
