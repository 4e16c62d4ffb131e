/** Tells whether a program is running from a folder, whichever data directory it uses. */

import { spawnSync } from 'node:child_process';
import { closeSync, existsSync, openSync, readdirSync, readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { codeOf } from '../../proto/system-faults.ts';
import { isWindows } from './layout.ts';

export function isInUse(folder: string): boolean {
  if (!existsSync(folder)) return false;
  if (isWindows) return hasLoadedFile(folder);
  const prefix = `${realpathSync(folder)}/`;
  return listCommandLines().some((line) => line.includes(prefix));
}

function listCommandLines(): string[] {
  if (process.platform !== 'linux') {
    // In other locales, ps escapes the letters of a name such as Zoë.
    const env = { ...process.env, LC_ALL: 'en_US.UTF-8' };
    return [spawnSync('/bin/ps', ['-axww', '-o', 'args'], { encoding: 'utf8', env }).stdout];
  }
  // A minimal Linux has no ps.
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(readCommandLine);
}

function readCommandLine(pid: string): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8');
  } catch {
    // The process has exited.
    return '';
  }
}

/** Windows refuses to open a loaded program or addon for writing. */
function hasLoadedFile(folder: string): boolean {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.(node|exe)$/.test(name))
    .some((name) => {
      try {
        closeSync(openSync(join(folder, name), 'r+'));
        return false;
      } catch (error) {
        return codeOf(error) === 'EBUSY';
      }
    });
}
