/**
 * Computes the summary statistics of comparing a file with its source.
 *
 *   four numbers per token (kernels/contract/DET-1.md, "Comparison") ──▶ scoreOf ──▶ FileScore
 */

import type { Figure, Figures, FileScore } from '../../../proto/events/score.ts';
import { ln } from '../models/forward/rope-angles.ts';

export const COMPARE_NUMBERS = 4;

// Neighbouring tokens are correlated, so standard errors use the sums of runs of this many.
const RUN_TOKENS = 32;
// More digits than any standard error justifies.
const DIGITS = 6;

export interface ComparedChunk {
  readonly kind: string;
  /** COMPARE_NUMBERS for each token that counts. */
  readonly numbers: Float32Array;
}

export function scoreOf(chunks: readonly ComparedChunk[]): FileScore {
  const kinds = [...new Set(chunks.map(({ kind }) => kind))];
  return {
    all: figuresOf(chunks),
    kinds: kinds.map((kind) => ({
      ...figuresOf(chunks.filter((chunk) => chunk.kind === kind)),
      kind,
    })),
  };
}

/** The mean KL divergence without this share of the tokens, those with the largest. */
export function trimmedDivergence(chunks: readonly ComparedChunk[], share: number): number {
  const { divergences } = readTokens(chunks);
  const limit =
    Float64Array.from(divergences)
      .sort()
      .at(-1 - Math.floor(share * divergences.length)) ?? 0;
  return rounded(meanOf(divergences.filter((each) => each <= limit))).value;
}

/** The sums of the divergences over runs of tokens, which is all that a paired difference needs. */
export function sumRuns(chunks: readonly ComparedChunk[]): number[] {
  const { divergences } = readTokens(chunks);
  const run = runLength(divergences.length);
  return Array.from({ length: Math.ceil(divergences.length / run) }, (_, index) =>
    divergences.slice(index * run, (index + 1) * run).reduce((sum, each) => sum + each, 0),
  );
}

/** The mean difference of two files' divergences on the same tokens. */
export function subtractRuns(
  one: readonly number[],
  other: readonly number[],
  tokens: number,
): Figure {
  const run = runLength(tokens);
  // Spreading each difference evenly over its run changes neither the mean nor the standard error.
  const differences = one.flatMap((sum, index) => {
    const length = Math.min(run, tokens - index * run);
    return Array.from({ length }, () => (sum - (other[index] ?? 0)) / length);
  });
  return rounded(meanOf(differences));
}

function runLength(tokens: number): number {
  return tokens < 2 * RUN_TOKENS ? 1 : RUN_TOKENS;
}

function readTokens(chunks: readonly ComparedChunk[]) {
  const [divergences, losses, sames]: [number[], number[], number[]] = [[], [], []];
  for (const { numbers } of chunks) {
    for (let at = 0; at < numbers.length; at += COMPARE_NUMBERS) {
      const [sums = 1, expected = 0, ofTarget = 0, same = 0] = numbers.subarray(at);
      // Rounding alone can make it negative.
      divergences.push(Math.max(0, expected + ln(sums)));
      losses.push(ofTarget + ln(sums));
      sames.push(same);
    }
  }
  return { divergences, losses, sames };
}

function figuresOf(chunks: readonly ComparedChunk[]): Figures {
  const { divergences, losses, sames } = readTokens(chunks);
  return {
    tokens: divergences.length,
    kld: rounded(meanOf(divergences)),
    kldMedian: rounded(quantileOf(divergences, 0.5)),
    kld99: rounded(quantileOf(divergences, 0.99)),
    sameTop: rounded(meanOf(sames)),
    lnPplRatio: rounded(meanOf(losses)),
  };
}

function meanOf(values: readonly number[]): Figure {
  const count = values.length;
  const value = values.reduce((sum, each) => sum + each, 0) / count;
  const run = runLength(count);
  let squares = 0;
  for (let at = 0; at < count; at += run) {
    const off = values.slice(at, at + run).reduce((sum, each) => sum + (each - value), 0);
    squares += off * off;
  }
  const runs = Math.ceil(count / run);
  return { value, error: Math.sqrt((squares * runs) / (runs - 1)) / count };
}

/** Its error is how far it moves with the error of the share of values below it (Woodruff's method). */
function quantileOf(values: readonly number[], share: number): Figure {
  const sorted = Float64Array.from(values).sort();
  const at = (part: number): number => {
    const place = Math.min(1, Math.max(0, part)) * (sorted.length - 1);
    const [low = 0, high = low] = sorted.subarray(Math.floor(place));
    return low + (high - low) * (place % 1);
  };
  const value = at(share);
  const { error } = meanOf(values.map((each) => Number(each <= value)));
  return { value, error: (at(share + error) - at(share - error)) / 2 };
}

function rounded({ value, error }: Figure): Figure {
  return { value: Number(value.toPrecision(DIGITS)), error: Number(error.toPrecision(DIGITS)) };
}
