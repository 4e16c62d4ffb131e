/**
 * Estimates the Gram matrix of an input from an imatrix alone: μμᵀ + diag(v), with the mean μ and the variance v of each column.
 *
 *   NAME.in_sum ──▶ meansOf ──▶ a task's means + its importance ──▶ estimateGram ──▶ Kernels.finishGram
 *
 * Whoever runs a task builds its matrix, so none is stored or sent. docs/internals/refine.md defines the numbers.
 */

import { FaultError } from '../../../proto/fault.ts';
import { spansOf, triangle } from '../models/forward/with-gram.ts';
import { importanceFaults } from './faults.ts';
import { DAMPING_MIN, type GramSpan } from './gram.ts';

/** The matrix ties the columns together in one direction only, which a short span has enough freedom to cancel. */
export const MEANS_SPAN = 512;

interface SignedSums {
  /** The imatrix file, which an error names. */
  readonly file: string;
  readonly tensor: string;
  /** (slices, columns), as are the weights. */
  readonly sums: Float32Array;
  readonly counts: Float32Array;
  /** The mean squares. */
  readonly weights: Float32Array;
}

/** @throws FaultError badWeight */
export function meansOf({ file, tensor, sums, counts, weights }: SignedSums): Float32Array {
  const columns = sums.length / counts.length;
  return sums.map((sum, at) => {
    const slice = Math.floor(at / columns);
    if (!Number.isFinite(sum)) {
      const why = `a signed sum of ${sum} in column ${at % columns} of slice ${slice}`;
      throw new FaultError(importanceFaults.badWeight, { file, tensor, why });
    }
    const count = counts[slice] ?? 0;
    // A larger mean would make the variance negative.
    const most = Math.sqrt(weights[at] ?? 0);
    return count === 0 ? 0 : Math.max(-most, Math.min(most, sum / count));
  });
}

/** @param weights the mean square of each column, which is μ² + v */
export function estimateGram(means: Float32Array, weights: Float32Array): GramSpan[] {
  return spansOf(means.length, MEANS_SPAN).map((width, index) => {
    const ofSpan = (all: Float32Array) => all.subarray(index * MEANS_SPAN).subarray(0, width);
    const numbers = triangleOf(ofSpan(means), ofSpan(weights));
    return { triangle: new Uint8Array(numbers.buffer), width, damping: DAMPING_MIN };
  });
}

function triangleOf(means: Float32Array, weights: Float32Array): Float32Array {
  const numbers = new Float32Array(triangle(means.length));
  // A matrix of zeros cannot be normalized, and its columns may as well count alike.
  const isSilent = weights.every((weight) => weight === 0);
  let at = 0;
  for (let row = 0; row < means.length; row++) {
    const mean = means[row] ?? 0;
    for (let column = 0; column < row; column++) numbers[at++] = mean * (means[column] ?? 0);
    numbers[at++] = isSilent ? 1 : (weights[row] ?? 0);
  }
  return numbers;
}
