/**
 * Decides whether guests would save the trusted members any time in quantizing.
 *
 *   tasks ──▶ workOf ──▶ the time of a guest, by its CPU and its connection ──▶ savingTime
 */

import type { Hello } from '../../../proto/peer/peer-messages.ts';
import type { Task } from '../plan/plan.ts';
import { taskWork } from './task-costs.ts';
import type { LinkSpeed } from './transfer-time.ts';

interface Work {
  /** The equivalent source bytes in Q4_K, the unit in which machines report their speed. */
  readonly computed: number;
  readonly sourceBytes: number;
  readonly resultBytes: number;
}

interface Helper {
  readonly owner: string;
  readonly hello: Pick<Hello, 'bytesPerSecond'>;
  readonly line: () => LinkSpeed;
}

// A guest that is this many times slower than the trusted members is not worth its electricity.
const SLOWER_MAX = 10;

export function workOf(tasks: readonly Task[]): Work {
  const work = { computed: 0, sourceBytes: 0, resultBytes: 0 };
  for (const task of tasks) {
    work.computed += taskWork(task);
    work.sourceBytes += task.group.sourceBytes;
    work.resultBytes += task.memoryBytes - task.group.sourceBytes;
  }
  return work;
}

export function guestSeconds({ hello, line }: Helper, work: Work): number {
  const { toBytesPerSecond, fromBytesPerSecond } = line();
  return Math.max(
    work.computed / Math.max(1, hello.bytesPerSecond),
    work.sourceBytes / toBytesPerSecond,
    work.resultBytes / fromBytesPerSecond,
  );
}

/**
 * The guests that are fast enough; none if they share one invite, since the trusted members would recompute
 * everything.
 */
export function savingTime<Guest extends Helper>(
  guests: readonly Guest[],
  work: Work,
  homeBytesPerSecond: number,
): Guest[] {
  const homeSeconds = work.computed / homeBytesPerSecond;
  const fast = guests.filter((guest) => guestSeconds(guest, work) <= SLOWER_MAX * homeSeconds);
  return new Set(fast.map(({ owner }) => owner)).size > 1 ? fast : [];
}
