/** Finds out why a daemon has died, from its signal or from the last line that it wrote. */

import type { ChildProcess } from 'node:child_process';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';

// kernels/system/posix.cpp writes this line.
const BUS_ERROR = /quantd: SIGBUS while reading (.+)\n$/;
// A log line older than this came from an earlier daemon.
const AGE_MS_MAX = 30_000;
// A process's sockets close a moment before its parent learns of its end.
const EXIT_MS_MAX = 500;

export const UNKNOWN_CRASH = 'it received a signal or ran out of memory; see quantd logs';

/** Only the command that has started a daemon learns its signal. */
let exitSignal: Promise<NodeJS.Signals | null> | undefined;

export function watchExit(daemon: ChildProcess): void {
  exitSignal = new Promise((resolve) => daemon.once('exit', (_, signal) => resolve(signal)));
}

export async function crashReason(directory: string): Promise<string> {
  const file = BUS_ERROR.exec(readRecent(join(directory, 'daemon.err')))?.[1];
  if (file === undefined) {
    const signal = exitSignal && (await Promise.race([exitSignal, delay(EXIT_MS_MAX)]));
    exitSignal = undefined;
    if (!signal) return UNKNOWN_CRASH;
    const cause = signal === 'SIGKILL' ? ', perhaps because the memory ran out' : '';
    return `it received ${signal}${cause}; see quantd logs`;
  }
  return `it received SIGBUS while reading ${file}: the file was truncated, or its disk failed or was removed`;
}

function readRecent(path: string): string {
  try {
    return Date.now() - statSync(path).mtimeMs <= AGE_MS_MAX ? readFileSync(path, 'utf8') : '';
  } catch {
    return '';
  }
}
