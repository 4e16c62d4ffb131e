/** Judges factors by the KL divergence of held-out tokens: when to look, when to stop, and what counts as a gain. */

import type { Figure } from '../../../proto/events/score.ts';
import { ln } from '../models/forward/rope-angles.ts';
import { COMPARE_NUMBERS } from '../score/figures.ts';

/** The first position that is trained on and judged: the one before it has no context. */
export const FIRST_POSITION = 1;

const CHECKS = 4;
// One check can be a miss by chance, while the learning rate is still high.
export const MISSES_MAX = 2;
// As in core/score/figures.ts.
const RUN_TOKENS = 32;
const STANDARD_ERRORS = 2;

/** The steps after which the held-out chunks are measured; the last step is one of them. */
export function checkedSteps(steps: number): number[] {
  const quarters = Array.from({ length: CHECKS }, (_, at) =>
    Math.ceil(((at + 1) * steps) / CHECKS),
  );
  return [...new Set(quarters)];
}

/** The comparison of a chunk's positions from `first` on. The last one has no target. */
export function comparedFrom(first: number, numbers: Float32Array): Float32Array {
  return numbers.subarray(first * COMPARE_NUMBERS, -COMPARE_NUMBERS);
}

/** Of each token of these chunks; NaN where the file computes numbers that are not finite. */
export function divergencesOf(chunks: readonly Float32Array[]): number[] {
  return chunks.flatMap((chunk) => {
    const numbers = comparedFrom(FIRST_POSITION, chunk);
    return Array.from({ length: numbers.length / COMPARE_NUMBERS }, (_, token) => {
      const [sums = 1, expected = 0] = numbers.subarray(token * COMPARE_NUMBERS);
      const isNumber = sums > 0 && Number.isFinite(sums + expected);
      return isNumber ? Math.max(0, expected + ln(sums)) : Number.NaN;
    });
  });
}

export function meanOf(values: readonly number[]): number {
  return values.reduce((sum, each) => sum + each, 0) / values.length;
}

/** The sums of runs of tokens. */
function sumRuns(values: readonly number[]): number[] {
  return Array.from({ length: Math.ceil(values.length / RUN_TOKENS) }, (_, run) =>
    values.slice(run * RUN_TOKENS, (run + 1) * RUN_TOKENS).reduce((sum, each) => sum + each, 0),
  );
}

function meanWithError(values: readonly number[]): Figure {
  const value = meanOf(values);
  const variance = meanOf(values.map((each) => (each - value) * (each - value)));
  return { value, error: Math.sqrt(variance / (values.length - 1)) };
}

/** The share of the divergence that is gone, with the standard error of paired runs of tokens. */
export function gainOf(before: readonly number[], after: readonly number[]): Figure {
  const [old, tuned] = [sumRuns(before), sumRuns(after)];
  const mean = meanOf(old);
  return meanWithError(old.map((sum, run) => (sum - (tuned[run] ?? 0)) / mean));
}

/**
 * Whether the divergence has fallen, by more than chance can explain. Each run counts with its relative change: in a
 * file of two bits a few tokens have much of the divergence, and their large gains would count as noise.
 */
export function isGain(before: readonly number[], after: readonly number[]): boolean {
  const tuned = sumRuns(after);
  const changes = sumRuns(before).map((sum, run) => {
    const other = tuned[run] ?? 0;
    return sum === other ? 0 : (sum - other) / (sum + other);
  });
  const { value, error } = meanWithError(changes);
  return meanOf(after) < meanOf(before) && value > STANDARD_ERRORS * error;
}

/** The held-out chunks resemble the training text, so a file can gain on them and still lose on other text. */
export function isWorse(before: Figure, after: Figure): boolean {
  return after.value > before.value;
}
