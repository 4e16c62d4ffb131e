/** Prevents sleep while the machine works, and allows it again when the machine is idle. */

import type { Log } from '../../ports/index.ts';
import type { System } from './system-interface.ts';

const POLL_MS = 5000;
// A worker has no work between two stages, and must not fall asleep there.
const GRACE_MS = 120_000;

/** Watches until the process ends. */
export function keepAwake(
  system: Pick<System, 'preventSleep'>,
  isWorking: () => boolean,
  log: Pick<Log, 'write'>,
): void {
  let allowSleep: (() => void) | undefined;
  let idleMs = 0;
  const reportFailure = (why: string): void =>
    log.write('warn', `cannot prevent this machine from sleeping: ${why}`);
  setInterval(() => {
    idleMs = isWorking() ? 0 : idleMs + POLL_MS;
    if (idleMs === 0) allowSleep ??= system.preventSleep(reportFailure);
    else if (idleMs >= GRACE_MS) {
      allowSleep?.();
      allowSleep = undefined;
    }
  }, POLL_MS).unref();
}
