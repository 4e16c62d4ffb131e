/**
 * Operations: kernels/contract/DET-1.md carried out number by number, as it is written.
 *
 *   numbers ──▶ exp, sum, norm, … ──▶ the bits that every kernel must give  (read next: hashes.ts)
 *
 * Written from the page, not from the kernels: two readings that agree are worth more than one.
 */

import type { Activation, UnaryFunction } from '../../daemon/core/models/forward.ts';
import {
  add,
  divide,
  fma,
  fromBits,
  multiply,
  round,
  squareRoot,
  subtract,
  toBits,
} from './binary32.ts';

/** §1, of two. */
// biome-ignore lint/complexity/useMathMinMax: Math.max treats NaN and -0 differently.
const larger = (a: number, b: number): number => (a > b ? a : b);

const at = (numbers: ArrayLike<number>, index: number): number => numbers[index] ?? Number.NaN;

/** §4 with any step. */
function overLanes(
  values: ArrayLike<number>,
  start: number,
  step: (lane: number, value: number) => number,
  join: (a: number, b: number) => number,
): number {
  const lanes = new Float32Array(16).fill(start);
  for (let i = 0; i < values.length; i++) {
    lanes[i % 16] = step(at(lanes, i % 16), at(values, i));
  }
  for (const half of [8, 4, 2, 1]) {
    for (let l = 0; l < half; l++) lanes[l] = join(at(lanes, l), at(lanes, l + half));
  }
  return at(lanes, 0);
}

/** §4. */
export const sum = (values: ArrayLike<number>): number => overLanes(values, 0, add, add);

/** §1, of several. */
export const largest = (values: ArrayLike<number>): number =>
  overLanes(values, Number.NEGATIVE_INFINITY, larger, larger);

/** §2. */
export function exp(value: number): number {
  if (value < -87) return 0;
  const x = Math.min(value, 88);
  const n = subtract(fma(x, round(Math.LOG2E), 12582912), 12582912);
  let r = fma(n, -round(0.693145752), x);
  r = fma(n, -round(1.42860677e-6), r);
  let p = divide(1, 5040);
  for (const factorial of [720, 120, 24, 6, 2, 1, 1]) p = fma(p, r, divide(1, factorial));
  return multiply(p, 2 ** n);
}

/** §3. */
export function gelu(x: number): number {
  const cubic = multiply(x, fma(round(0.044715), multiply(x, x), 1));
  return divide(x, add(1, exp(multiply(-round(1.59576912), cubic))));
}

/** §3. */
export const silu = (x: number): number => divide(x, add(1, exp(-x)));

export const sigmoid = (x: number): number => divide(1, add(1, exp(-x)));

/** §3. */
export function tanh(x: number): number {
  if (!(Math.abs(x) < 0.25)) return softcap(x, 1);
  let p = divide(62, 2835);
  for (const c of [divide(-17, 315), divide(2, 15), divide(-1, 3), 1])
    p = fma(p, multiply(x, x), c);
  return multiply(p, x);
}

/** §3, situ. */
export function situGate(gateCap: number, upCap: number): (g: number, u: number) => number {
  const cap = (x: number, c: number): number => multiply(c, tanh(divide(x, c)));
  return (g, u) => multiply(multiply(cap(g, gateCap), sigmoid(g)), cap(u, upCap));
}

/** §3, of g and u. */
export const gates: Readonly<Record<Activation, (g: number, u: number) => number>> = {
  gelu: (g, u) => multiply(gelu(g), u),
  silu: (g, u) => multiply(silu(g), u),
  sigmoid: (g, u) => multiply(sigmoid(g), u),
  tanh: (g, u) => multiply(tanh(g), u),
  identity: multiply,
  clamped: (gate, up) => {
    const g = Math.min(gate, 7);
    const u = Math.max(-7, Math.min(up, 7));
    return multiply(divide(g, add(1, exp(multiply(-round(1.702), g)))), add(u, 1));
  },
};

/** §3, silu with a limit. */
export const limitedGate =
  (limit: number) =>
  (g: number, u: number): number =>
    multiply(silu(Math.min(g, limit)), Math.max(-limit, Math.min(u, limit)));

/** §3, of one number. */
export const functions: Readonly<Record<UnaryFunction, (x: number) => number>> = {
  sigmoid,
  sqrtsoftplus: (x) => squareRoot(softplus(x)),
  'signed root': (x) => Math.sign(x) * squareRoot(Math.max(Math.abs(x), round(1e-6))),
  silu,
  relu2: (x) => (x < 0 ? 0 : multiply(x, x)),
};

/** §5, one run of numbers. */
export function norm(
  x: ArrayLike<number>,
  weight: ArrayLike<number> | undefined,
  epsilon: number,
): Float32Array {
  const squares = overLanes(x, 0, (lane, value) => fma(value, value, lane), add);
  const factor = divide(1, squareRoot(add(divide(squares, x.length), round(epsilon))));
  return Float32Array.from(x, (value, i) => {
    const scaled = multiply(value, factor);
    return weight === undefined ? scaled : multiply(scaled, at(weight, i));
  });
}

/** §5, one run of numbers. */
export function clip(x: Float32Array, limit: number): Float32Array {
  const factor = divide(limit, add(squareRoot(dot(x, x)), round(1e-6)));
  // biome-ignore lint/complexity/useMathMinMax: a NaN factor must give 1, as in the kernels.
  return x.map((value) => multiply(value, factor < 1 ? factor : 1));
}

/** §6: one output. */
export function dotA(weights: ArrayLike<number>, x: ArrayLike<number>): number {
  let a = 0;
  for (let k = 0; k < x.length; k++) a = fma(at(weights, k), at(x, k), a);
  return a;
}

/** Rounded to bfloat16, nearest even. */
export function toBfloat16(value: number): number {
  if (Number.isNaN(value)) return value;
  const bits = toBits(value);
  const isOdd = (bits >>> 16) & 1;
  const upper = Math.floor((bits + 0x7fff + isOdd) / 0x10000);
  return fromBits(upper * 0x10000);
}

/** §6: an input in 8 bits. */
export function inEightBits(x: Float32Array, block: number): Float32Array {
  const whole = (value: number): number => subtract(add(value, 12582912), 12582912);
  return x.map((value, column) => {
    const own = x.subarray(column - (column % block)).subarray(0, block);
    const d = divide(Math.max(...own.map(Math.abs)), 127);
    if (d === 0) return value;
    const lastBitOfHalf = 2 ** (Math.max(-14, Math.floor(Math.log2(d))) - 10);
    const stored = block === 32 ? whole(d / lastBitOfHalf) * lastBitOfHalf : d;
    return multiply(whole(divide(value, d)), stored);
  });
}

/** §7, one head in place. */
export function rope(x: Float32Array, cosine: ArrayLike<number>, sine: ArrayLike<number>): void {
  const half = x.length / 2;
  for (let i = 0; i < half; i++) {
    const a = at(x, i);
    const b = at(x, i + half);
    x[i] = fma(a, at(cosine, i), -multiply(b, at(sine, i)));
    x[i + half] = fma(b, at(cosine, i), multiply(a, at(sine, i)));
  }
}

/** §7, neighbours in place, forward or back. */
export function ropeNeighbours(
  x: Float32Array,
  cosine: ArrayLike<number>,
  sine: ArrayLike<number>,
  isBack: boolean,
): void {
  for (let i = 0; i < x.length / 2; i++) {
    const [a, b] = [at(x, 2 * i), at(x, 2 * i + 1)];
    const sin = isBack ? -at(sine, i) : at(sine, i);
    x[2 * i] = fma(a, at(cosine, i), -multiply(b, sin));
    x[2 * i + 1] = fma(b, at(cosine, i), multiply(a, sin));
  }
}

/** One head of one chunk: a row for each position. */
export interface Head {
  readonly queries: readonly Float32Array[];
  readonly keys: readonly Float32Array[];
  readonly values: readonly Float32Array[];
  readonly window: number;
  readonly scale: number;
  /** One for all positions, or one for each. */
  readonly sink?: number | readonly number[] | undefined;
  /** A query for each position, and the rows of the table. */
  readonly relative?: Readonly<Record<'queries' | 'distances', readonly Float32Array[]>>;
  /** Also a row for each position: that of a block is at its first. */
  readonly summaries?: { readonly rows: readonly Float32Array[]; readonly ratio: number };
}

/** §8, one position. */
export function attention(head: Head, position: number): Float32Array {
  const { window, scale, relative } = head;
  const sink = typeof head.sink === 'object' ? head.sink[position] : head.sink;
  const query = head.queries[position] ?? [];
  const isVisible = ({ j }: { j: number }): boolean =>
    j <= position && (window === 0 || j > position - window);
  const { rows = [], ratio = 1 } = head.summaries ?? {};
  const blocks = rows.filter((_, p) => p % ratio === 0 && p + ratio - 1 <= position);
  // Summaries start again at the first lane.
  const first = 16 * Math.ceil(head.keys.length / 16);
  const visible = [
    ...head.keys.map((key, j) => ({ j, key, value: head.values[j] ?? [] })).filter(isVisible),
    ...blocks.map((key, b) => ({ j: first + b, key, value: key })),
  ];
  const scores = visible.map(({ j, key }) => {
    const score = multiply(dotA(key, query), scale);
    const r = relative?.queries[position];
    if (r === undefined) return score;
    return add(score, dotA(relative?.distances[position - j] ?? r.map(() => 0), r));
  });
  const most = largest(sink === undefined ? scores : [sink, ...scores]);
  const e = new Float32Array(first + blocks.length);
  for (const [i, { j }] of visible.entries()) e[j] = exp(subtract(at(scores, i), most));
  const total = sink === undefined ? sum(e) : add(sum(e), exp(subtract(sink, most)));
  return Float32Array.from(query, (_, c) => {
    let a = 0;
    for (const { j, value } of visible) a = fma(at(e, j), at(value, c), a);
    return divide(add(a, 0), total);
  });
}

export interface Routing {
  readonly probabilities: Float32Array;
  /** Ascending. */
  readonly chosen: readonly number[];
  readonly weights: readonly number[];
}

/** §9. */
export function route(
  logits: Float32Array,
  used: number,
  scales: ArrayLike<number> | undefined,
): Routing {
  const most = largest(logits);
  const e = logits.map((z) => exp(subtract(z, most)));
  const total = sum(e);
  const probabilities = e.map((value) => divide(value, total));
  const chosen = [...probabilities.keys()]
    .sort((a, b) => at(probabilities, b) - at(probabilities, a) || a - b)
    .slice(0, used);
  const share = chosen.reduce((t, expert) => add(t, at(probabilities, expert)), 0);
  const divisor = larger(share, 2 ** -14);
  const ascending = chosen.toSorted((a, b) => a - b);
  const weights = ascending.map((expert) => {
    const weight = divide(at(probabilities, expert), divisor);
    return scales === undefined ? weight : multiply(weight, at(scales, expert));
  });
  return { probabilities, chosen: ascending, weights };
}

export interface Router {
  readonly used: number;
  readonly groups: number;
  readonly groupsUsed: number;
  readonly normalizes: boolean;
  readonly factor: number;
}

/** The indexes of the `count` largest, the lower among equals, ascending. */
function best(numbers: readonly number[], count: number): number[] {
  const order = [...numbers.keys()].sort((a, b) => at(numbers, b) - at(numbers, a) || a - b);
  return order.slice(0, count).sort((a, b) => a - b);
}

/** §9, by scores. */
export function choose(router: Router, scores: Float32Array, bias?: ArrayLike<number>): number[] {
  const ranks = Array.from(scores, (s, i) => (bias === undefined ? s : add(s, at(bias, i))));
  if (router.groups === 1) return best(ranks, router.used);
  const size = ranks.length / router.groups;
  const sums = Array.from({ length: router.groups }, (_, group) => {
    const [a = 0, b = 0] = ranks.slice(group * size, (group + 1) * size).sort((x, y) => y - x);
    return add(a, b);
  });
  const kept = best(sums, router.groupsUsed);
  const allowed = ranks.map((c, i) => (kept.includes(Math.floor(i / size)) ? c : -Infinity));
  return best(allowed, router.used);
}

/** §9. */
export function weigh(router: Router, scores: Float32Array, chosen: readonly number[]): number[] {
  const own = chosen.map((expert) => at(scores, expert));
  const divisor = larger(inOrder(own), 2 ** -14);
  return own.map((s) => multiply(router.normalizes ? divide(s, divisor) : s, round(router.factor)));
}

const inOrder = (values: readonly number[]): number => values.reduce((a, v) => add(a, v), 0);

/** §11. */
export function softcap(z: number, c: number): number {
  const fraction = divide(2, add(1, exp(multiply(2, divide(z, c)))));
  return multiply(c, subtract(1, fraction));
}

/** §11: the factor of a log scale. */
export function logScale(position: number, rate: number, floor: number): number {
  if (position < floor) return 1;
  let [t, n, s] = [(position + 1) / floor, 0, 0];
  for (; t >= 2; n++) t /= 2;
  const z = (t - 1) / (t + 1);
  for (let k = 39; k >= 1; k -= 2) s = 1 / k + s * (z * z);
  return round(1 + rate * (n * Math.LN2 + 2 * z * s));
}

/** §11: of one block of logits. */
export function logSum(logits: Float32Array): { readonly largest: number; readonly sum: number } {
  const most = largest(logits);
  return { largest: most, sum: sum(logits.map((z) => exp(subtract(z, most)))) };
}

/** §11: of a whole row, in blocks of 256. */
export function logSumOfRow(logits: Float32Array): ReturnType<typeof logSum> {
  let all = logSum(logits.subarray(0, 256));
  for (let row = 256; row < logits.length; row += 256) {
    const block = logSum(logits.subarray(row, row + 256));
    const most = larger(block.largest, all.largest);
    const rest = multiply(block.sum, exp(subtract(block.largest, most)));
    all = { largest: most, sum: fma(all.sum, exp(subtract(all.largest, most)), rest) };
  }
  return all;
}

/** §12: of the columns of some tokens. */
export function squares(rows: readonly Float32Array[], columns: number): Float64Array {
  const sums = new Float64Array(columns);
  for (const row of rows) {
    for (let c = 0; c < columns; c++) sums[c] = at(sums, c) + at(row, c) * at(row, c);
  }
  return sums;
}

/** §12: q · 2^64 to nearest even; undefined for a bad one. */
export function fixedPoint(q: number): bigint | undefined {
  if (!(q >= 0 && q < 2 ** 62)) return undefined;
  const bits = new BigUint64Array(Float64Array.of(q).buffer)[0] ?? 0n;
  const exponent = Number(bits >> 52n);
  const fraction = bits & ((1n << 52n) - 1n);
  const mantissa = exponent === 0 ? fraction : fraction | (1n << 52n);
  const shift = Math.max(exponent, 1) - 1075 + 64;
  if (shift >= 0) return mantissa << BigInt(shift);
  const unit = 1n << BigInt(-shift);
  const rest = mantissa % unit;
  const whole = mantissa / unit;
  const isUp = 2n * rest > unit || (2n * rest === unit && whole % 2n === 1n);
  return isUp ? whole + 1n : whole;
}

/** §13. */
export function softplus(x: number): number {
  const e = exp(x > 0 ? -x : x);
  const s = divide(e, add(2, e));
  let r = divide(2, 15);
  for (const c of [13, 11, 9, 7, 5, 3, 1]) r = fma(r, multiply(s, s), divide(2, c));
  return fma(r, s, larger(x, 0));
}

/** §15, of a matrix of n × n logits. */
export function sinkhorn(logits: Float32Array, iterations: number, epsilon: number): Float32Array {
  const n = Math.sqrt(logits.length);
  const line = Array.from({ length: n }, (_, i) => i);
  let rows = line.map((i) => {
    const z = logits.subarray(i * n, (i + 1) * n);
    const e = z.map((each) => exp(subtract(each, largest(z))));
    return Array.from(e, (each) => add(divide(each, sum(e)), round(epsilon)));
  });
  const divisor = (numbers: readonly number[]): number => add(inOrder(numbers), round(epsilon));
  for (let done = 0; done < iterations; done++) {
    if (done > 0) rows = rows.map((row) => row.map((m) => divide(m, divisor(row))));
    const columns = line.map((j) => divisor(rows.map((row) => at(row, j))));
    rows = rows.map((row) => row.map((m, j) => divide(m, at(columns, j))));
  }
  return Float32Array.from(rows.flat());
}

/** §15, of one token. */
export function connect(
  logits: Float32Array,
  { scales, bias }: { readonly scales: Float32Array; readonly bias: Float32Array },
  { streams: n, iterations, epsilon }: Record<'streams' | 'iterations' | 'epsilon', number>,
): Float32Array {
  const z = logits.map((x, i) =>
    add(multiply(x, at(scales, Math.min(2, Math.floor(i / n)))), at(bias, i)),
  );
  return Float32Array.of(
    ...z.slice(0, n).map((x) => add(sigmoid(x), round(epsilon))),
    ...z.slice(n, 2 * n).map((x) => multiply(sigmoid(x), 2)),
    ...sinkhorn(z.slice(2 * n), iterations, epsilon),
  );
}

/** §15. */
export function dot(left: Float32Array, right: Float32Array): number {
  return overLanes([...left.keys()], 0, (lane, i) => fma(at(left, i), at(right, i), lane), add);
}

/** §15, one token. */
export function depthAttention(states: readonly Float32Array[], query: Float32Array): Float32Array {
  const z = states.map((state) => divide(dot(state, query), squareRoot(query.length)));
  const e = z.map((each) => exp(subtract(each, largest(z))));
  const shares = e.map((each) => divide(each, inOrder(e)));
  const column = (c: number): number[] => states.map((state) => at(state, c));
  return query.map((_, c) => dotA(shares, column(c)));
}

export type PooledRow = Readonly<Record<'values' | 'gates' | 'bias', Float32Array>>;

/** §16, one block. */
export function pool(rows: readonly PooledRow[]): Float32Array {
  return Float32Array.from(rows[0]?.values ?? [], (_, c) => {
    const z = rows.map(({ gates, bias }) => add(at(gates, c), at(bias, c)));
    const most = largest(z);
    const e = z.map((each) => exp(subtract(each, most)));
    const values = rows.map((row) => at(row.values, c));
    return divide(dotA(e, values), inOrder(e));
  });
}
