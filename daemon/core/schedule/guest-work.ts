/**
 * Guest work: decides whether guests would save the home any time with quantizing.
 *
 *   tasks ──▶ workOf ──▶ the time of a guest, by its processor and its line ──▶ savingTime
 */

import type { Hello } from '../../../proto/peer/peer-messages.ts';
import type { Task } from '../plan/plan.ts';
import type { LinkSpeed } from './transfer-time.ts';

interface Work {
  /** Source bytes that take as long in Q4_K, by which machines tell their speed. */
  readonly computed: number;
  readonly sourceBytes: number;
  readonly resultBytes: number;
}

interface Helper {
  readonly owner: string;
  readonly hello: Pick<Hello, 'bytesPerSecond'>;
  readonly line: () => LinkSpeed;
}

// A guest that takes so many times as long as the home is not worth its electricity.
const SLOWER_MAX = 10;

/** Roughly, in the time of Q4_K: a codebook is searched, the K types below six bits are fitted. */
function costOf(type: string): number {
  return /^IQ[123]_/.test(type) ? 5 : /^Q[245]_K$/.test(type) ? 1 : 0.4;
}

export function workOf(tasks: readonly Task[]): Work {
  const work = { computed: 0, sourceBytes: 0, resultBytes: 0 };
  for (const { group, extents } of tasks) {
    work.sourceBytes += group.sourceBytes;
    for (const { type, bytes } of extents) {
      work.computed += costOf(type) * group.sourceBytes;
      work.resultBytes += bytes;
    }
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

/** The guests that are fast enough; none if they have one owner, since the home would make all again. */
export function savingTime<Guest extends Helper>(
  guests: readonly Guest[],
  work: Work,
  homeBytesPerSecond: number,
): Guest[] {
  const homeSeconds = work.computed / homeBytesPerSecond;
  const fast = guests.filter((guest) => guestSeconds(guest, work) <= SLOWER_MAX * homeSeconds);
  return new Set(fast.map(({ owner }) => owner)).size > 1 ? fast : [];
}
