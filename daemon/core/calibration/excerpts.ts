/** Shortens samples evenly, so that a few chunks have some of each. docs/internals/tokenization.md has the rules. */

import { CHUNKS_MIN } from './chunks.ts';

const DEFAULT_TOKENS = 24 * 512;
// Shorter excerpts would give the model too little context.
const EXCERPT_TOKENS_MIN = 96;
// Coprime, so that successive excerpts come from all parts of their samples.
const [PLACE_STEP, PLACES] = [5, 8];

type LazySample = () => Promise<Int32Array>;

/** The number of chunks that a text of excerpts has by default. */
export function excerptChunks(chunkTokens: number): number {
  return Math.max(CHUNKS_MIN, Math.ceil(DEFAULT_TOKENS / chunkTokens));
}

/**
 * Excerpts with at least `tokens` ids together, unless the samples have fewer; then they stay whole.
 * @param samples each returns its ids, and is called only if they are needed
 */
export async function takeExcerpts(
  samples: readonly LazySample[],
  tokens: number,
): Promise<Int32Array[]> {
  const chosen = await chooseSamples(samples, tokens);
  const limit = lengthLimit(chosen, tokens);
  return chosen.map((ids, at) => {
    const spare = Math.max(0, ids.length - limit);
    const start = Math.floor((spare * ((at * PLACE_STEP) % PLACES)) / (PLACES - 1));
    return ids.subarray(start, start + limit);
  });
}

const totalUpTo = (samples: readonly Int32Array[], limit: number): number =>
  samples.reduce((sum, { length }) => sum + Math.min(length, limit), 0);

/** All, or as few, evenly spaced, as fill the tokens with the shortest excerpts. */
async function chooseSamples(
  samples: readonly LazySample[],
  tokens: number,
): Promise<Int32Array[]> {
  for (let count = Math.ceil(tokens / EXCERPT_TOKENS_MIN); ; count++) {
    const chosen: Int32Array[] = [];
    for (const [at, sample] of samples.entries()) {
      if ((at * count) % samples.length < count) chosen.push(await sample());
    }
    if (count >= samples.length || totalUpTo(chosen, EXCERPT_TOKENS_MIN) >= tokens) return chosen;
  }
}

/** The shortest that gives the tokens. */
function lengthLimit(samples: readonly Int32Array[], tokens: number): number {
  let [low, high] = [1, samples.reduce((most, { length }) => Math.max(most, length), 1)];
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (totalUpTo(samples, middle) >= tokens) high = middle;
    else low = middle + 1;
  }
  return low;
}
