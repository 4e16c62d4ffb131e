/** Logs the pauses of this machine, and gives back the memory that the dropped work has used. */

import type { Clock, Log } from '../ports/index.ts';
import type { Pauses } from './pauses.ts';

// An idle process collects no garbage by itself. Work ends at its next step, so one collection may come too early.
const COLLECTIONS_MS = [1000, 3000, 7000, 30_000];

export function followPauses(pauses: Pauses, clock: Clock, log: Log, freeMemory: () => void): void {
  let cancels: (() => void)[] = [];
  pauses.changes.add(() => {
    const why = pauses.why('others');
    log.write('info', why === undefined ? 'the pause has ended' : `paused ${why}`);
    for (const cancel of cancels) cancel();
    cancels = why === undefined ? [] : COLLECTIONS_MS.map((ms) => clock.after(ms, freeMemory));
  });
}
