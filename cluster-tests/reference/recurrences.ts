/** The operations of kernels/contract/DET-1.md §13, number by number, as operations.ts has the others. */

import { add, fma, multiply, subtract } from './binary32.ts';
import { dotA, exp, type Head, sigmoid, silu, softplus } from './operations.ts';

const at = (numbers: ArrayLike<number>, index: number): number => numbers[index] ?? Number.NaN;

interface Convolution {
  readonly dilation?: number | undefined;
  readonly isLinear?: boolean | undefined;
  /** A row for each position. */
  readonly tokenTaps?: readonly Float32Array[] | undefined;
}

/** One chunk in place. `weights` has the taps of one column after those of another. */
export function convolve(
  rows: readonly Float32Array[],
  weights: Float32Array,
  { dilation = 1, isLinear, tokenTaps }: Convolution = {},
): void {
  const before = rows.map((row) => row.slice());
  const columns = rows[0]?.length ?? 0;
  const taps = weights.length / columns;
  const tap = (p: number, c: number, j: number): number => {
    const [w, own] = [at(weights, c * taps + j), tokenTaps?.[p]];
    if (own === undefined) return w;
    const head = Math.floor((c * own.length) / taps / columns);
    return add(w, at(own, head * taps + taps - 1 - j));
  };
  const sum = (p: number, c: number): number => {
    let a = 0;
    for (let j = 0; j < taps; j++) {
      const x = before[p - (taps - 1 - j) * dilation];
      if (x !== undefined) a = fma(tap(p, c, j), at(x, c), a);
    }
    return a;
  };
  for (const [p, row] of rows.entries()) {
    row.set(row.map((_, c) => (isLinear ? sum(p, c) : silu(sum(p, c)))));
  }
}

interface DeltaHead extends Pick<Head, 'queries' | 'keys' | 'values'> {
  readonly decays: ArrayLike<number>;
  readonly strengths: ArrayLike<number>;
  readonly rate: number;
}

/** One head of one chunk: its values become its outputs. */
export function delta({ queries, keys, values, decays, strengths, rate }: DeltaHead): void {
  const d = values[0]?.length ?? 0;
  const columns = Array.from({ length: d }, () => new Float32Array(d));
  for (const [p, v] of values.entries()) {
    const [q = [], k = []] = [queries[p], keys[p]];
    const gamma = exp(multiply(rate, softplus(at(decays, p))));
    const beta = sigmoid(at(strengths, p));
    for (const [c, state] of columns.entries()) {
      const u = multiply(beta, fma(-gamma, dotA(state, k), at(v, c)));
      state.set(state.map((s, i) => fma(at(k, i), u, multiply(gamma, s))));
      v[c] = dotA(state, q);
    }
  }
}

interface ChannelDeltaHead extends Omit<DeltaHead, 'decays'> {
  readonly decays: readonly Float32Array[];
  readonly lowerBound: number;
}

/** The same with a decay for each number of the key. */
export function channelDelta(head: ChannelDeltaHead): void {
  const { queries, keys, values, decays, strengths, rate, lowerBound } = head;
  const d = values[0]?.length ?? 0;
  const columns = Array.from({ length: d }, () => new Float32Array(d));
  for (const [p, v] of values.entries()) {
    const [q = [], k = [], a = []] = [queries[p], keys[p], decays[p]];
    const gamma = Array.from(a, (x) => exp(multiply(lowerBound, sigmoid(multiply(-rate, x)))));
    const beta = sigmoid(at(strengths, p));
    for (const [c, state] of columns.entries()) {
      const decayed = state.map((s, i) => multiply(at(gamma, i), s));
      const u = multiply(beta, subtract(at(v, c), dotA(decayed, k)));
      state.set(decayed.map((s, i) => fma(at(k, i), u, s)));
      v[c] = dotA(state, q);
    }
  }
}

/** Keys are B, and queries are C. */
interface ScanHead extends Pick<Head, 'queries' | 'keys' | 'values'> {
  readonly steps: ArrayLike<number>;
  readonly rate: number;
  readonly skip: number;
}

/** One head of one chunk: its values become its outputs. */
export function scan({ queries, keys, values, steps, rate, skip }: ScanHead): void {
  const columns = Array.from(values[0] ?? [], () => new Float32Array(keys[0]?.length ?? 0));
  for (const [p, x] of values.entries()) {
    const [q = [], k = []] = [queries[p], keys[p]];
    const step = softplus(at(steps, p));
    const gamma = exp(multiply(rate, step));
    for (const [c, state] of columns.entries()) {
      const u = multiply(step, at(x, c));
      state.set(state.map((s, i) => fma(at(k, i), u, multiply(gamma, s))));
      x[c] = fma(skip, at(x, c), dotA(state, q));
    }
  }
}
