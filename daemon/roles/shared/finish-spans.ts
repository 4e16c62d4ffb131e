/** Turns the spans of a Gram matrix into the squares that refining reads. */

import { type GramSpan, squareBytes } from '../../core/importance/gram.ts';
import type { Kernels } from '../../ports/index.ts';
import { borrowBuffer } from '../../util/buffer-pool.ts';

export function spansBytes(spans: readonly GramSpan[]): number {
  return spans.reduce((sum, { width }) => sum + squareBytes(width, width), 0);
}

/** @returns a borrowed buffer */
export async function finishSpans(
  spans: readonly GramSpan[],
  kernels: Pick<Kernels, 'finishGram'>,
): Promise<Uint8Array> {
  const squares = borrowBuffer(spansBytes(spans));
  let end = 0;
  const jobs = spans.map((span) => {
    const start = end;
    end += squareBytes(span.width, span.width);
    return kernels.finishGram({ ...span, square: squares.subarray(start, end) });
  });
  await Promise.all(jobs);
  return squares;
}
