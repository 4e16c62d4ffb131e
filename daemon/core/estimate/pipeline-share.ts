/**
 * Computes the elapsed fraction of a pipelined measurement.
 *
 * Counting steps would mislead: the head is as much work as many layers, and machines are idle while the first chunks
 * are on their way to them, and after their last. As in times.ts, each stage takes the same time for a chunk.
 */

export interface Pipeline {
  readonly chunks: number;
  /** Chunks that pass a stage together. */
  readonly ubatchChunks: number;
  /** `passed`: the chunks that are through it. */
  readonly layers: readonly { readonly multiplications: number; readonly passed: number }[];
  /** The first layer of each stage, ascending. */
  readonly starts: readonly number[];
}

export function pipelineShare({ chunks, ubatchChunks, layers, starts }: Pipeline): number {
  const ubatch = Math.min(ubatchChunks, chunks);
  // In the time that a stage takes for one chunk.
  const lefts = starts.map((from, stage) => {
    let [work, left] = [0, 0];
    for (const { multiplications, passed } of layers.slice(from, starts[stage + 1])) {
      work += multiplications;
      left += multiplications * (chunks - passed);
    }
    // Its last micro-batch still has to pass all later stages.
    return left > 0 ? left / work + ubatch * (starts.length - 1 - stage) : 0;
  });
  return 1 - Math.max(...lefts) / (chunks + ubatch * (starts.length - 1));
}
