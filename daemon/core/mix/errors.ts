/**
 * Estimates a tensor's quantization error in a type from a sample of its rows.
 *
 *   tensor ──▶ sampleOf ──▶ rows ──▶ (quantized and dequantized) ──▶ ErrorSums ──▶ a relative error
 */

import { medianOf } from '../importance/median.ts';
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
export function weighingOf(importance: Float32Array | undefined, columns: number): ColumnWeights {
  const whole = importance ?? new Float32Array(columns).fill(1);
  const most = OUTLIER_TIMES * medianOf(whole);
  const clipped = new Float32Array(whole.length);
  for (let at = 0; at < whole.length; at++) clipped[at] = Math.min(whole[at] ?? 0, most);
  return { whole, clipped };
}

export interface ColumnWeights {
  readonly whole: Float32Array;
  readonly clipped: Float32Array;
}

/**
 * Quantizers keep outlier columns nearly exact, so by the importance alone such a tensor would seem fine in any
 * type, while ordinary tokens suffer. The error is the mean over both weightings.
 */
export class ErrorSums {
  readonly #sums = new Float64Array(4);
  /** The kernels add to these. */
  readonly bytes: Uint8Array = new Uint8Array(this.#sums.buffer);

  get error(): number {
    const [errors = 0, squares = 0, clippedErrors = 0, clippedSquares = 0] = this.#sums;
    return (
      (squares && errors / squares / 2) + (clippedSquares && clippedErrors / clippedSquares / 2)
    );
  }
}
