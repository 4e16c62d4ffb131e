/** Finds out why a daemon has died, from the last words that it left in its data directory. */

import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';

// kernels/system/posix.cpp writes this line.
const BUS_ERROR = /quantd: SIGBUS while reading (.+)\n$/;
// An older line is that of another daemon.
const AGE_MS_MAX = 30_000;

export const UNKNOWN_CRASH = 'it received a signal or ran out of memory; see quantd logs';

export function crashReason(directory: string): string {
  const file = BUS_ERROR.exec(readRecent(join(directory, 'daemon.err')))?.[1];
  if (file === undefined) return UNKNOWN_CRASH;
  return `it received SIGBUS while reading ${file}: the file was truncated, or its disk failed or was removed`;
}

function readRecent(path: string): string {
  try {
    return Date.now() - statSync(path).mtimeMs <= AGE_MS_MAX ? readFileSync(path, 'utf8') : '';
  } catch {
    return '';
  }
}
