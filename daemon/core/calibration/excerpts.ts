/** Shortens samples evenly, so that a few chunks have some of each. docs/internals/tokenization.md has the rules. */

import { CHUNKS_MIN } from './chunks.ts';

const DEFAULT_TOKENS = 24 * 512;
// Shorter excerpts would give the model too little context.
const EXCERPT_TOKENS_MIN = 96;
// Coprime, so that successive excerpts come from all parts of their samples.
const [PLACE_STEP, PLACES] = [5, 8];

/** The number of chunks that a text of excerpts has by default. */
export function excerptChunks(chunkTokens: number): number {
  return Math.max(CHUNKS_MIN, Math.ceil(DEFAULT_TOKENS / chunkTokens));
}

/**
 * Yields ever larger selections of evenly spaced samples, and finally all samples. Excerpts come from the first
 * selection that has enough tokens, so the other samples need not be tokenized.
 */
export function* selectSamples<Sample>(
  samples: readonly Sample[],
  tokens: number,
): Generator<readonly Sample[]> {
  for (let count = Math.ceil(tokens / EXCERPT_TOKENS_MIN); count < samples.length; count++) {
    yield samples.filter((_, at) => (at * count) % samples.length < count);
  }
  yield samples;
}

/** Whether even the shortest excerpts of these samples give the tokens. */
export function hasEnoughTokens(samples: readonly Int32Array[], tokens: number): boolean {
  return totalUpTo(samples, EXCERPT_TOKENS_MIN) >= tokens;
}

/** Excerpts with at least `tokens` ids together, unless the samples have fewer; then they stay whole. */
export function takeExcerpts(samples: readonly Int32Array[], tokens: number): Int32Array[] {
  const limit = lengthLimit(samples, tokens);
  return samples.map((ids, at) => {
    const spare = Math.max(0, ids.length - limit);
    const start = Math.floor((spare * ((at * PLACE_STEP) % PLACES)) / (PLACES - 1));
    return ids.subarray(start, start + limit);
  });
}

const totalUpTo = (samples: readonly Int32Array[], limit: number): number =>
  samples.reduce((sum, { length }) => sum + Math.min(length, limit), 0);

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
