/**
 * Converts the sums of an imatrix into weights for the kernels.
 *
 *   sums + counts (or calls) ──▶ weightsOf ──▶ one weight per column and slice, and anomalies
 *
 * The weight of a column is the mean square of its activations, in binary32: nothing is normalised, because
 * only ratios inside a row change a block.
 */

import { FaultError } from '../../../proto/fault.ts';
import { importanceFaults } from './faults.ts';

/** Reads numbers in the form of the file: binary32, little endian. */
export function readNumbers(bytes: Uint8Array): Float32Array {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const numbers = new Float32Array(bytes.length / 4);
  for (let i = 0; i < numbers.length; i++) numbers[i] = view.getFloat32(4 * i, true);
  return numbers;
}

/** A byte view of the numbers, not a copy. Unit ids hash these bytes, so they must be the same on every machine. */
export function numberBytes(numbers: Float32Array): Uint8Array {
  // All supported processors are little-endian.
  return new Uint8Array(numbers.buffer, numbers.byteOffset, numbers.byteLength);
}

export interface Weights {
  /** (slices, columns), as many as there were sums. */
  readonly values: Float32Array;
  /** Slices that no token has reached: all their columns weigh 1. */
  readonly unmeasured: number;
}

interface WeightsRequest {
  /** For faults. */
  readonly file: string;
  readonly tensor: string;
  readonly sums: Float32Array;
  /** One per slice; or a number of calls, where 0 and less mean that the sums are weights already. */
  readonly divisor: Float32Array | number;
}

/**
 * The weights of one entry, as llama-quantize has them.
 * @throws FaultError badCount, badWeight
 */
export function weightsOf({ file, tensor, sums, divisor }: WeightsRequest): Weights {
  const counts = typeof divisor === 'number' ? Float32Array.of(divisor > 0 ? divisor : 1) : divisor;
  const columns = sums.length / counts.length;
  const values = new Float32Array(sums.length);
  let unmeasured = 0;
  for (const [slice, count] of counts.entries()) {
    if (!Number.isInteger(count) || count < 0) {
      const why = `${count} for slice ${slice}`;
      throw new FaultError(importanceFaults.badCount, { file, tensor, why });
    }
    if (count === 0) unmeasured++;
    for (let i = slice * columns; i < (slice + 1) * columns; i++) {
      // A quotient of two binary32 in binary64 rounds to binary32 as if divided there.
      values[i] = count === 0 ? 1 : (sums[i] ?? 0) / count;
    }
  }
  checkWeights(file, tensor, values, columns);
  return { values, unmeasured };
}

function checkWeights(file: string, tensor: string, values: Float32Array, columns: number): void {
  let odd = 0;
  // A read beyond the end would make V8 discard the loop's optimized code.
  while (odd < values.length && (values[odd] ?? 0) >= 0 && values[odd] !== Infinity) odd++;
  if (odd === values.length) return;
  const why = `${values[odd]} in column ${odd % columns} of slice ${Math.floor(odd / columns)}`;
  throw new FaultError(importanceFaults.badWeight, { file, tensor, why });
}
