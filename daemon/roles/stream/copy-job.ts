/** Copies small ranges of the source as it streams past, for work that can only start later. */

import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import type { StreamStep } from '../../core/plan/stream-steps.ts';
import type { Source } from '../../ports/index.ts';
import type { StreamJob } from './source-stream.ts';

/** @param ranges those that have no copy yet; each is copied in the last step that reads its file */
export function copyJob<Range extends SourceRange>(
  ranges: readonly Range[],
  steps: readonly StreamStep[],
  source: Pick<Source, 'read'>,
  keep: (range: Range, bytes: Uint8Array) => Promise<void>,
): StreamJob {
  const byStep = new Map<number | undefined, Range[]>();
  for (const range of ranges) {
    const { index } = steps.findLast(({ files }) => files.has(range.file)) ?? {};
    byStep
      .set(index, byStep.get(index) ?? [])
      .get(index)
      ?.push(range);
  }
  return {
    needs: ({ index }) => byStep.has(index),
    run: async ({ index }) => {
      for (const range of byStep.get(index) ?? []) {
        const bytes = new Uint8Array(range.bytes);
        await source.read(range.file, range.offset, bytes);
        await keep(range, bytes);
      }
      byStep.delete(index);
    },
  };
}
