/** Adds the sums of one layer. Gram matrices are most of them, and would stall the main thread. */

import { addIntegerSums } from '../../core/importance/partial-sums.ts';
import { gramOffset } from '../../core/importance/statistics.ts';
import type { Statistic } from '../../core/models/forward.ts';
import type { Kernels } from '../../ports/index.ts';

const PART_BYTES = 8 * 1024 * 1024;

/** With Gram matrices, `added` must be the group that follows those in `into`. @throws FaultError sumsOverflow */
export async function addSums(
  statistics: readonly Statistic[],
  into: Uint8Array,
  added: Uint8Array,
  kernels: Pick<Kernels, 'addGram'>,
): Promise<void> {
  addIntegerSums(statistics, into, added);
  const jobs: Promise<void>[] = [];
  for (let at = gramOffset(statistics); at < into.length; at += PART_BYTES) {
    const end = at + PART_BYTES;
    jobs.push(kernels.addGram(into.subarray(at, end), added.subarray(at, end)));
  }
  await Promise.all(jobs);
}
