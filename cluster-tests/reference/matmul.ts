/**
 * Matmuls in every precision: kernels/contract/DET-1.md §18 number by number, and the choice between it and §6.
 *
 *   row ──▶ inIntegers ──▶ blocks ──▶ dotIntegers
 */

import type { IntegerPrecision } from '../../daemon/core/models/forward.ts';
import { add, divide, fma, multiply, squareRoot, subtract } from './binary32.ts';
import { dotA } from './operations.ts';

interface Block {
  readonly scale: number;
  readonly integers: Float32Array;
  /** What the transform multiplies the product of two blocks by. */
  readonly gain: number;
}

const at = (numbers: ArrayLike<number>, index: number): number => numbers[index] ?? 0;

/** −1 or 1, for a column of a block. */
export function signOf(column: number): number {
  const ones = (column & (column >> 1)).toString(2).replaceAll('0', '').length;
  return ones % 2 === 1 ? -1 : 1;
}

function transform(x: Float32Array): Float32Array {
  const length = [64, 128].find((n) => x.length <= n) ?? 256;
  const y = new Float32Array(length).map((_, i) => at(x, i) * signOf(i));
  for (let h = 1; h < length; h *= 2) {
    for (let i = 0; i < length; i++) {
      if ((i & h) !== 0) continue;
      const [a, b] = [at(y, i), at(y, i + h)];
      y[i] = add(a, b);
      y[i + h] = subtract(a, b);
    }
  }
  return y;
}

function scaleOf(y: Float32Array, precision: IntegerPrecision): number {
  if (precision === 'I16') {
    const s = new Float32Array(4);
    for (const [i, value] of y.entries()) s[i % 4] = fma(value, value, at(s, i % 4));
    return divide(squareRoot(add(add(at(s, 0), at(s, 1)), add(at(s, 2), at(s, 3)))), 32750);
  }
  let [pairs, squares] = [0, 0];
  for (let i = 0; i < y.length; i += 2) {
    pairs = Math.max(pairs, add(Math.abs(at(y, i)), Math.abs(at(y, i + 1))));
  }
  for (let run = 0; run < y.length; run += 64) {
    const s = new Float32Array(4);
    for (let i = run; i < run + 64; i++) s[i % 4] = fma(at(y, i), at(y, i), at(s, i % 4));
    squares = Math.max(squares, add(at(s, 0), at(s, 1)), add(at(s, 2), at(s, 3)));
  }
  return Math.max(divide(pairs, 127), divide(squareRoot(squares), 178));
}

export function inIntegers(row: Float32Array, precision: IntegerPrecision): Block[] {
  return Array.from({ length: Math.ceil(row.length / 256) }, (_, block) => {
    const x = row.subarray(256 * block, 256 * (block + 1));
    const y = precision === 'I16' ? x : transform(x);
    const gain = precision === 'I16' ? 1 : y.length;
    const scale = scaleOf(y, precision);
    const inverse = scale < 2 ** -60 ? 0 : divide(1, scale);
    const integers = y.map((value) => subtract(fma(value, inverse, 12582912), 12582912));
    return { scale: Number.isFinite(scale) ? scale : Number.NaN, integers, gain };
  });
}

export function dotIntegers(weights: readonly Block[], x: readonly Block[]): number {
  return weights.reduce((a, { scale, integers, gain }, block) => {
    const other = x[block] ?? { scale: Number.NaN, integers };
    let sum = 0;
    for (let i = 0; i < integers.length; i++) sum += (integers[i] ?? 0) * (other.integers[i] ?? 0);
    return fma(Math.fround(sum), multiply(other.scale, divide(scale, gain)), a);
  }, 0);
}

/** The lower triangle of Σ x xᵀ over the tokens of a chunk, each already times its factor. */
export function gramInIntegers(
  tokens: readonly Float32Array[],
  precision: IntegerPrecision,
): number[] {
  const columnOf = (c: number): Float32Array => Float32Array.from(tokens, (x) => at(x, c));
  const columns = Array.from(tokens[0] ?? [], (_, c) => inIntegers(columnOf(c), precision));
  return columns.flatMap((own, i) => columns.slice(0, i + 1).map((left) => dotIntegers(left, own)));
}

// Every token takes the same rows, and rounding them is most of the work.
const roundedRows = new WeakMap<ArrayBufferLike, Map<string, Block[]>>();

function roundedRow(row: Float32Array, precision: IntegerPrecision): Block[] {
  const known = roundedRows.get(row.buffer) ?? new Map<string, Block[]>();
  const key = `${precision} ${row.byteOffset} ${row.length}`;
  const blocks = known.get(key) ?? inIntegers(row, precision);
  roundedRows.set(row.buffer, known.set(key, blocks));
  return blocks;
}

/** Returns a function that multiplies the input by a row of weights. */
export function dotWith(
  x: Float32Array,
  precision: IntegerPrecision | undefined,
): (weights: Float32Array) => number {
  if (precision !== undefined) {
    const blocks = inIntegers(x, precision);
    return (weights) => dotIntegers(roundedRow(weights, precision), blocks);
  }
  return (weights) => dotA(weights, x);
}
