/**
 * Ignores late stream errors. While libp2p writes queued bytes, it may find that the far end has just closed
 * the stream, and throw from an event listener, where nobody can catch the error. That is not a bug, so such
 * errors are dropped. Every other one ends the process.
 */

import { inspect } from 'node:util';
import { printableLines } from '../../../proto/encoding/escape.ts';

const LATE_ERRORS = new Set([
  'StreamStateError',
  'StreamResetError',
  'StreamAbortedError',
  'StreamClosedError',
  'StreamBufferError',
  'MuxerClosedError',
  'ConnectionClosedError',
  // From hyperdht, which dials machines in the background and does not catch all failures.
  'DHTError',
]);

let nodes = 0;

/** Drops such errors until the returned function is called. */
export function guardLateStreamErrors(): () => void {
  nodes += 1;
  if (nodes === 1) process.on('uncaughtException', onUncaught);
  let guarded = true;
  return () => {
    if (!guarded) return;
    guarded = false;
    nodes -= 1;
    if (nodes === 0) process.off('uncaughtException', onUncaught);
  };
}

/** Whether an uncaught error is one of these. */
export function isLateStreamError(error: unknown): boolean {
  return error instanceof Error && LATE_ERRORS.has(error.name);
}

function onUncaught(error: unknown): void {
  if (isLateStreamError(error)) return;
  // Other listeners decide; without them, this does what Node does by default.
  if (process.listenerCount('uncaughtException') > 1) return;
  process.stderr.write(`${printableLines(inspect(error))}\n`);
  process.exit(1);
}
