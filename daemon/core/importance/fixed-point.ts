/**
 * Represents sums of squares as 128-bit fixed-point integers with 64 fractional bits.
 *
 *   binary64 sum of a chunk ──▶ writeFixed ──▶ integers, added and subtracted in any order
 *                           ──▶ toBinary32: rounded once, at the very end
 *
 * Integer addition gives the same bytes in any order and grouping, unlike floating point; that is why partial
 * sums of any peers can be merged. Conversion in and out rounds to the nearest, ties to even. An integer is 16
 * bytes, little endian, two's complement.
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import type { Statistic } from '../models/forward.ts';
import { importanceFaults } from './faults.ts';
import { placeOfSum, SUM_BYTES } from './statistics.ts';

const FRACTION_BITS = 64n;

/** Sums of one chunk end below this, so that two never overflow and overflow is seen. */
export const SUM_END: number = 2 ** 62;

/**
 * A binary64 as fixed point, nearest even: the reference implementation that faster ones are compared with.
 * @param sum finite, and below SUM_END in magnitude
 */
export function fixedOf(sum: number): bigint {
  assert(Math.abs(sum) < SUM_END, `a sum of ${sum} is refused before it is converted`);
  const bits = new BigUint64Array(Float64Array.of(sum).buffer)[0] ?? 0n;
  const exponentField = (bits >> 52n) & 0x7ffn;
  const fraction = bits & 0xf_ffff_ffff_ffffn;
  // A binary64 is mantissa × 2^exponent; subnormals have no hidden bit.
  const mantissa = exponentField === 0n ? fraction : fraction | (1n << 52n);
  const exponent = (exponentField === 0n ? 1n : exponentField) - 1075n;
  const shift = exponent + FRACTION_BITS;
  const size = shift >= 0n ? mantissa << shift : shiftDownNearestEven(mantissa, -shift);
  return bits >> 63n === 1n ? -size : size;
}

function shiftDownNearestEven(mantissa: bigint, shift: bigint): bigint {
  const whole = mantissa >> shift;
  const rest = mantissa - (whole << shift);
  const half = 1n << (shift - 1n);
  const up = rest > half || (rest === half && (whole & 1n) === 1n);
  return up ? whole + 1n : whole;
}

/**
 * The sums of one chunk of a layer, in the order of the bytes, as those bytes.
 * @param sums of all statistics, each (matrices, columns)
 * @param into SUM_BYTES for each sum
 * @throws FaultError sumRefused, which names tensor, matrix and column
 */
export function writeFixed(
  statistics: readonly Statistic[],
  sums: Float64Array,
  into: Uint8Array,
): void {
  assert(into.length >= SUM_BYTES * sums.length, 'every sum has its place');
  const view = viewOf(into);
  for (let i = 0; i < sums.length; i++) {
    const sum = sums[i] ?? 0;
    if (!(sum >= 0 && sum < SUM_END)) {
      const { tensor, why } = placeOfSum(statistics, i);
      throw new FaultError(importanceFaults.sumRefused, { tensor, why: `${sum} ${why}` });
    }
    const fixed = fixedOf(sum);
    view.setBigUint64(SUM_BYTES * i, BigInt.asUintN(64, fixed), true);
    view.setBigInt64(SUM_BYTES * i + 8, fixed >> 64n, true);
  }
}

// Three roundings to binary64 leave a sum closer than this to its exact value.
const RELATIVE_ERROR_MAX = 2 ** -50;

/**
 * Sums in binary32, each rounded once, nearest even.
 * @param sums SUM_BYTES each, none negative
 */
export function toBinary32(sums: Uint8Array): Float32Array {
  const numbers = signedToBinary32(sums);
  for (let i = 0; i < numbers.length; i++)
    assert((numbers[i] ?? 0) >= 0, 'a sum of squares is not negative');
  return numbers;
}

/** The same for sums of either sign. */
export function signedToBinary32(sums: Uint8Array): Float32Array {
  const view = viewOf(sums);
  const numbers = new Float32Array(sums.length / SUM_BYTES);
  for (let i = 0; i < numbers.length; i++) {
    const at = SUM_BYTES * i;
    const whole = view.getInt32(at + 12, true) * 2 ** 32 + view.getUint32(at + 8, true);
    const units =
      (whole * 2 ** 32 + view.getUint32(at + 4, true)) * 2 ** 32 + view.getUint32(at, true);
    const error = Math.abs(units) * RELATIVE_ERROR_MAX;
    const below = Math.fround(units - error);
    const above = Math.fround(units + error);
    numbers[i] = (below === above ? below : nearerOf(below, above, view, at)) * 2 ** -64;
  }
  return numbers;
}

/** Rounds an integer that is almost halfway between two adjacent binary32 values. */
function nearerOf(below: number, above: number, view: DataView, at: number): number {
  const exact = (view.getBigInt64(at + 8, true) << 64n) + view.getBigUint64(at, true);
  const halfway = (below + above) / 2;
  if (exact === BigInt(halfway)) return Math.fround(halfway);
  return exact < halfway ? below : above;
}

/**
 * Adds sums to sums, each SUM_BYTES.
 * @returns the index of the first sum that exceeds 128 bits; undefined if there is none
 */
export function addFixed(into: Uint8Array, added: Uint8Array): number | undefined {
  assert(into.length === added.length, 'sums of one layer have one size');
  const a = viewOf(into);
  const b = viewOf(added);
  let overflow: number | undefined;
  for (let at = 0; at < into.length; at += SUM_BYTES) {
    let carry = 0;
    for (let word = at; word < at + 12; word += 4) {
      const x = a.getInt32(word, true);
      const y = b.getInt32(word, true);
      const sum = (x + y + carry) | 0;
      a.setInt32(word, sum, true);
      // A comparison would be a branch that the processor mispredicts half of the time.
      carry = ((x & y) | ((x | y) & ~sum)) >>> 31;
    }
    const sum = a.getInt32(at + 12, true) + b.getInt32(at + 12, true) + carry;
    a.setInt32(at + 12, sum, true);
    if (sum !== (sum | 0)) overflow ??= at / SUM_BYTES;
  }
  return overflow;
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
