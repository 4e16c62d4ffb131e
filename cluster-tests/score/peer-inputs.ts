/** The inputs of quantd's jobs as libllama takes them, for scripts/bench/bench-peers.mjs. */

import { meansOf } from '../imatrix/write-imatrix.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { chunksOf, type ScoredText } from './llama-score.ts';

export { REAL_MODEL } from '../support/real-model.ts';

const SUMS_SUFFIX = '.in_sum2';

/** The token ids of the first chunks of a built-in text. */
export async function readChunks(
  gguf: string,
  name: NonNullable<ScoredText['name']>,
  chunks: number,
): Promise<number[][]> {
  const { calibration } = await chunksOf(gguf, { name, chunks, ctx: 512 });
  return calibration.chunks.map((chunk) => [...chunk]);
}

/** The weights that llama-quantize computes from an imatrix file. */
export async function readImportance(
  imatrix: string,
): Promise<{ name: string; weights: Float32Array }[]> {
  const { tensors } = await readGguf(imatrix);
  const values = new Map(
    tensors.map(({ name, bytes }) => [name, new Float32Array(Uint8Array.from(bytes).buffer)]),
  );
  return [...values]
    .filter(([key]) => key.endsWith(SUMS_SUFFIX))
    .map(([key, sums]) => {
      const name = key.slice(0, -SUMS_SUFFIX.length);
      const counts = values.get(`${name}.counts`);
      if (counts === undefined) throw new Error(`${imatrix} has no counts for ${name}`);
      return { name, weights: meansOf(sums, counts) };
    });
}
