/**
 * Estimates a tensor's quantization error in a type from a sample of its rows.
 *
 *   tensor ──▶ sampleOf ──▶ rows ──▶ (quantized and dequantized) ──▶ ErrorSums ──▶ a relative error
 */

import type { ModelTensor } from '../models/family.ts';
import { matrixRows, type RowGroup, rowGroupAt, tensorRows } from '../models/row-groups.ts';
import { formOf } from '../models/stored-form.ts';

/** The sample is this many runs of rows: the errors of adjacent types differ by far more than the sampling error. */
const RUNS = 16;
export const RUN_ROWS = 4;
// A few tokens can give a column thousands of times the importance of the others.
const OUTLIER_TIMES = 64;

/** For a transposed matrix a group has all rows, and only the first ones are used. */
export function sampleOf(tensor: ModelTensor): RowGroup[] {
  const { rowsPerSlice, slices } = tensorRows(tensor.shape);
  const together = matrixRows(tensor);
  const rows = formOf(tensor)?.isTransposed ? together : Math.min(RUN_ROWS, together);
  const starts = Array.from({ length: RUNS }, (_, run) => {
    const matrix = Math.floor((run * slices * rowsPerSlice) / together / RUNS);
    return matrix * together + Math.floor(((together - rows) * (2 * run + 1)) / (2 * RUNS));
  });
  return [...new Set(starts)].map((start) => rowGroupAt(tensor, start, rows));
}

/** The importance with outliers clipped; without an imatrix, all columns have equal weight. */
export function weighingOf(importance: Float32Array | undefined, columns: number): Weighing {
  const whole = importance ?? new Float32Array(columns).fill(1);
  const most = OUTLIER_TIMES * (whole.toSorted()[columns >> 1] ?? 0);
  return [whole, whole.map((weight) => Math.min(weight, most))];
}

type Weighing = readonly [whole: Float32Array, cut: Float32Array];

interface Sums {
  readonly errors: number;
  readonly squares: number;
}

/**
 * Quantizers keep outlier columns nearly exact, so by the importance alone such a tensor would seem fine in any
 * type, while ordinary tokens suffer. The error is the mean over both weightings.
 */
export class ErrorSums {
  readonly #sums: [whole: Sums, cut: Sums] = [
    { errors: 0, squares: 0 },
    { errors: 0, squares: 0 },
  ];

  /** One loop serves both weightings, since each addition waits for the one before. */
  add(rows: Float32Array, rounded: Float32Array, [whole, cut]: Weighing): void {
    let { errors, squares } = this.#sums[0];
    let { errors: cutErrors, squares: cutSquares } = this.#sums[1];
    for (let start = 0; start < rows.length; start += whole.length) {
      for (let column = 0; column < whole.length; column++) {
        const value = rows[start + column] ?? 0;
        const error = (rounded[start + column] ?? 0) - value;
        const weight = whole[column] ?? 0;
        const cutWeight = cut[column] ?? 0;
        errors += weight * error * error;
        squares += weight * value * value;
        cutErrors += cutWeight * error * error;
        cutSquares += cutWeight * value * value;
      }
    }
    this.#sums[0] = { errors, squares };
    this.#sums[1] = { errors: cutErrors, squares: cutSquares };
  }

  get error(): number {
    return this.#sums.reduce(
      (sum, { errors, squares }) => sum + (squares && errors / squares / 2),
      0,
    );
  }
}
