/** Ignores two kinds of uncaught error that do no harm. Every other one ends the process. */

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

let guards = 0;

/** Ignores those errors until the returned function is called. */
export function guardUncaughtErrors(): () => void {
  guards += 1;
  if (guards === 1) process.on('uncaughtException', onUncaught);
  let guarded = true;
  return () => {
    if (!guarded) return;
    guarded = false;
    guards -= 1;
    if (guards === 0) process.off('uncaughtException', onUncaught);
  };
}

/**
 * While libp2p writes queued bytes, it may find that the far end has just closed the stream, and throw from an
 * event listener, where nobody can catch the error.
 */
export function isLateStreamError(error: unknown): boolean {
  return error instanceof Error && LATE_ERRORS.has(error.name);
}

/** Node has already closed the leaked file when it throws this, so a long run can continue. */
export function isLeakedHandleError(error: unknown): boolean {
  return error instanceof Error && error.message.includes('closed during garbage collection');
}

function onUncaught(error: unknown): void {
  if (isLateStreamError(error) || isLeakedHandleError(error)) return;
  // Other listeners decide; without them, this does what Node does by default.
  if (process.listenerCount('uncaughtException') > 1) return;
  process.stderr.write(`${printableLines(inspect(error))}\n`);
  process.exit(1);
}
