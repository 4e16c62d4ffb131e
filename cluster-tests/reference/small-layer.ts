/**
 * Small layer: one that has every operation, with weights of every type, in files.
 *
 *   directory ──▶ writeSmallLayer ──▶ layer, numbers, where they lie
 *
 * Sizes are odd where they may be, rows of a weight lie in two files at odd offsets, and there are
 * tiny weights. Read next: interpreter.ts.
 */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type {
  Layer,
  Operation,
  TensorName,
  Weight,
  WeightType,
} from '../../daemon/core/models/forward.ts';
import type { PlacedWeight, WeightPiece } from '../../daemon/ports/index.ts';
import { toBits } from './binary32.ts';
import type { InterpretedLayer } from './interpreter.ts';

const HIDDEN = 37;
const HEADS = 4;
const KEY_HEADS = 2;
const HEAD = 6;
// More rows than a turn takes at a time, so that even one token is shared by threads.
const WIDE = 205;
const EXPERTS = 5;
const USED = 2;
const INNER = 7;
// One full block of logits and a short one.
const VOCABULARY = 270;

const STREAMS = 2;
const SHARES = STREAMS * (2 + STREAMS);
const RANKED = 6;
const RATIO = 4;

export const POSITIONS_MAX = 90;

const [ALL_HEADS, ALL_KEYS] = [HEADS * HEAD, KEY_HEADS * HEAD];

const choosing: Omit<Extract<Operation, { kind: 'choose' }>, 'scoring'> = {
  ...{ kind: 'choose', into: 'routing', logits: 'ranked', used: USED },
  ...{ groups: 1, groupsUsed: 1, normalizes: true, factor: 2.5 },
};

/** Those of latent and compressed attention, scored routers and residual streams. All end in `kept`. */
const streamOperations: Operation[] = [
  { kind: 'product', into: 'queries', from: 'normed', weight: 'q' },
  { kind: 'product', into: 'heads', from: 'queries', weight: 'per_head', runs: HEADS },
  { kind: 'collect', from: 'heads', statistic: 4 },
  { kind: 'pool', into: 'summaries', values: 'heads', gate: 'queries', weight: 'places' },
  {
    kind: 'rotate',
    into: 'summaries',
    width: ALL_KEYS,
    table: 1,
    rotated: HEAD,
    pairing: 'neighbours',
  },
  {
    ...{ kind: 'attention', into: 'heads', queries: 'heads', keys: 'keys', values: 'keys' },
    ...{ heads: HEADS, keyHeads: KEY_HEADS, width: HEAD, window: 9, scale: 0.5 },
    ...{ summaries: 'summaries', ratio: RATIO },
  },
  { kind: 'rotate', into: 'heads', width: HEAD, table: 1, pairing: 'neighbours back' },
  { kind: 'convolve', into: 'heads', weight: 'taps', dilation: 3 },
  { kind: 'gate', into: 'heads', gate: 'heads', up: 'queries', activation: 'silu', limit: 0.25 },
  { kind: 'product', into: 'shares', from: 'heads', weight: 'in_runs', runs: 2 },
  {
    ...{ kind: 'connect', into: 'shares', scales: 'share_scales', bias: 'share_bias' },
    ...{ streams: STREAMS, iterations: 3, epsilon: 1e-6 },
  },
  { kind: 'mix', into: 'summaries', from: 'heads', shares: 'shares', width: HEAD },
  { kind: 'pool', into: 'kept', values: 'queries', gate: 'heads', weight: 'places' },
  { kind: 'put', into: 'kept', from: 'summaries', run: HEAD, first: 1, width: 3 },
  { kind: 'mix', into: 'ranked', from: 'heads', width: RANKED },
  { kind: 'apply', into: 'ranked', function: 'signed root' },
  { ...choosing, scoring: 'sigmoid', bias: 'rank_bias', groups: 3, groupsUsed: 2 },
  { kind: 'put', into: 'kept', from: 'routing', run: HEAD, first: 4, width: 1 },
  { kind: 'take', into: 'chosen', from: 'routing', run: 2, first: 0, width: 1 },
  { kind: 'dot', into: 'ranked', left: 'heads', right: 'queries' },
  { ...choosing, scoring: 'sqrtsoftplus', chosen: 'chosen', normalizes: false },
  { kind: 'put', into: 'kept', from: 'routing', run: HEAD, first: 5, width: 1 },
];

const onHeads = { into: 'heads', width: HEAD } as const;
const recurrent = { ...onHeads, queries: 'values', keys: 'keys', weight: 'rates' } as const;
const mixing = {
  kind: 'experts',
  into: 'mixture',
  from: 'normed',
  routing: 'routing',
  used: USED,
} as const;

/** Those of convolutional and state-space layers, and of attention by distance. All end in `hidden`. */
const hybridOperations: Operation[] = [
  { kind: 'product', into: 'heads', from: 'normed', weight: 'q' },
  { kind: 'multiply', into: 'heads', weight: 'head_scales' },
  { kind: 'clip', ...onHeads, limit: 0.75 },
  { kind: 'log scale', into: 'heads', rate: 0.1, floor: 20 },
  { kind: 'take', into: 'decays', from: 'queries', run: HEAD, first: 2, width: 1 },
  {
    ...{ kind: 'attention', ...onHeads, queries: 'heads', keys: 'keys', values: 'values' },
    ...{ heads: HEADS, keyHeads: KEY_HEADS, window: 80, scale: 0.5 },
    ...{ tokenSinks: 'decays', relative: 'summaries', distances: 'distances' },
  },
  { kind: 'convolve', into: 'heads', weight: 'taps', isLinear: true, tokenTaps: 'shares' },
  { kind: 'convolve', into: 'heads', weight: 'taps', dilation: 2, tokenTaps: 'shares' },
  { kind: 'apply', into: 'heads', function: 'silu' },
  { kind: 'scan', ...recurrent, steps: 'decays', skip: 'skips' },
  { kind: 'delta', ...recurrent, decays: 'decays', strengths: 'decays', isGrouped: true },
  { kind: 'delta', ...recurrent, decays: 'queries', strengths: 'decays', lowerBound: -5 },
  { kind: 'gate', into: 'queries', gate: 'decays', up: 'heads', activation: 'tanh' },
  { kind: 'depth attention', into: 'ranked', from: 'queries', weight: 'depth_queries', row: 1 },
  { kind: 'gate', into: 'heads', gate: 'ranked', up: 'queries', activation: 'identity' },
  { kind: 'add', into: 'heads', left: 'heads', right: 'queries' },
  { kind: 'norm', into: 'heads', from: 'heads', width: ALL_HEADS, epsilon: 1e-6 },
  { kind: 'product', into: 'branch', from: 'heads', weight: 'o' },
  { kind: 'add', into: 'hidden', left: 'hidden', right: 'branch' },
  { kind: 'apply', into: 'branch', function: 'relu2' },
  { kind: 'norm', into: 'normed', from: 'branch', width: HIDDEN, epsilon: 1e-6 },
  { kind: 'product', into: 'logits', from: 'normed', weight: 'router' },
  { kind: 'route', into: 'routing', logits: 'logits', used: USED },
  {
    ...mixing,
    gateUp: 'up_exps',
    down: 'down_exps',
    activation: 'relu2',
    statistics: [3, 2],
    upBias: 'up_bias',
  },
  { kind: 'add', into: 'hidden', left: 'hidden', right: 'mixture' },
  {
    ...{ ...mixing, gateUp: 'gate_up_exps', down: 'down_exps', statistics: [3, 2] },
    ...{ activation: 'situ', gateCap: 4, upCap: 25 },
  },
  { kind: 'add', into: 'hidden', left: 'hidden', right: 'mixture' },
];

const operations: Operation[] = [
  { kind: 'norm', into: 'normed', from: 'hidden', width: HIDDEN, weight: 'norm', epsilon: 1e-6 },
  { kind: 'collect', from: 'normed', statistic: 0 },
  { kind: 'product', into: 'queries', from: 'normed', weight: 'q' },
  { kind: 'bias', into: 'queries', weight: 'q_bias' },
  { kind: 'rotate', into: 'queries', width: HEAD, table: 1 },
  { kind: 'product', into: 'keys', from: 'normed', weight: 'k' },
  { kind: 'product', into: 'values', from: 'normed', weight: 'v' },
  { kind: 'norm', into: 'keys', from: 'keys', width: HEAD, epsilon: 1e-6 },
  { kind: 'rotate', into: 'keys', width: HEAD, table: 1 },
  {
    ...{ kind: 'attention', into: 'queries', queries: 'queries', keys: 'keys', values: 'values' },
    ...{ heads: HEADS, keyHeads: KEY_HEADS, width: HEAD, window: 70, scale: 0.5 },
    sinks: 'rates',
  },
  { kind: 'convolve', into: 'queries', weight: 'taps' },
  { kind: 'take', into: 'decays', from: 'queries', run: HEAD, first: 1, width: 1 },
  { kind: 'take', into: 'strengths', from: 'queries', run: 2 * HEAD, first: 3, width: 2 },
  { kind: 'rotate', into: 'keys', width: 2 * HEAD, table: 1, rotated: HEAD },
  { kind: 'scale', into: 'keys', factor: 0.4 },
  {
    kind: 'delta',
    into: 'queries',
    queries: 'values',
    keys: 'keys',
    decays: 'decays',
    strengths: 'strengths',
    weight: 'rates',
    width: HEAD,
  },
  { kind: 'collect', from: 'queries', statistic: 1 },
  { kind: 'product', into: 'branch', from: 'queries', weight: 'o' },
  { kind: 'add', into: 'hidden', left: 'hidden', right: 'branch' },
  { kind: 'norm', into: 'normed', from: 'hidden', width: HIDDEN, weight: 'norm', epsilon: 1e-6 },
  { kind: 'product', into: 'gate', from: 'normed', weight: 'gate' },
  { kind: 'product', into: 'up', from: 'normed', weight: 'up' },
  { kind: 'gate', into: 'up', gate: 'gate', up: 'up', activation: 'silu' },
  { kind: 'product', into: 'branch', from: 'up', weight: 'down' },
  { kind: 'multiply', into: 'normed', weight: 'norm' },
  { kind: 'product', into: 'logits', from: 'normed', weight: 'router' },
  { kind: 'route', into: 'routing', logits: 'logits', used: USED, scales: 'scales' },
  {
    ...{ kind: 'experts', into: 'mixture', from: 'normed', routing: 'routing', used: USED },
    ...{ gateUp: 'gate_up_exps', down: 'down_exps', activation: 'gelu', statistics: [3, 2] },
    gateBias: 'gate_bias',
    upBias: 'up_bias',
    downBias: 'down_bias',
    gateScale: 'gate_scale',
    upScale: 'up_scale',
  },
  { kind: 'scale', into: 'mixture', factor: 0.7 },
  { kind: 'take', into: 'share', from: 'normed', run: HIDDEN, first: 2, width: 1 },
  { kind: 'gate', into: 'normed', gate: 'share', up: 'mixture', activation: 'sigmoid' },
  { kind: 'add', into: 'branch', left: 'normed', right: 'branch' },
  { kind: 'multiply', into: 'branch', weight: 'factor' },
  { kind: 'add', into: 'hidden', left: 'hidden', right: 'branch' },
  {
    ...{ kind: 'loss', into: 'loss', from: 'hidden', weight: 'output', targets: 'targets' },
    softcap: 30,
  },
  ...streamOperations,
  ...hybridOperations,
];

const weight = (
  tensor: TensorName,
  type: WeightType,
  shape: readonly number[],
  isKeptF32 = false,
): Weight => ({ tensor, type, isKeptF32, shape });

const weights: Weight[] = [
  weight('norm', 'BF16', [HIDDEN]),
  weight('q', 'BF16', [HIDDEN, HEADS * HEAD]),
  weight('k', 'BF16', [HIDDEN, KEY_HEADS * HEAD]),
  weight('v', 'F16', [HIDDEN, KEY_HEADS * HEAD]),
  weight('o', 'BF16', [HEADS * HEAD, HIDDEN]),
  weight('gate', 'BF16', [HIDDEN, WIDE]),
  weight('up', 'F32', [HIDDEN, WIDE]),
  weight('down', 'BF16', [WIDE, HIDDEN]),
  weight('router', 'BF16', [HIDDEN, EXPERTS], true),
  weight('scales', 'F32', [EXPERTS]),
  weight('gate_up_exps', 'BF16', [HIDDEN, 2 * INNER, EXPERTS]),
  weight('down_exps', 'BF16', [INNER, HIDDEN, EXPERTS]),
  weight('factor', 'F16', [1]),
  weight('output', 'BF16', [HIDDEN, VOCABULARY]),
  weight('q_bias', 'BF16', [HEADS * HEAD]),
  weight('rates', 'F32', [HEADS]),
  weight('taps', 'BF16', [4, HEADS * HEAD]),
  weight('gate_scale', 'F32', [EXPERTS]),
  weight('up_scale', 'F32', [EXPERTS]),
  weight('gate_bias', 'BF16', [INNER, EXPERTS]),
  weight('up_bias', 'F16', [INNER, EXPERTS]),
  weight('down_bias', 'F32', [HIDDEN, EXPERTS]),
  weight('per_head', 'BF16', [HEAD, HEAD, HEADS]),
  weight('places', 'BF16', [ALL_HEADS, RATIO]),
  weight('in_runs', 'F32', [ALL_HEADS / 2, SHARES]),
  weight('share_scales', 'F32', [3]),
  weight('share_bias', 'F32', [SHARES]),
  weight('rank_bias', 'F32', [RANKED]),
  weight('head_scales', 'BF16', [HEAD, HEADS]),
  weight('distances', 'F32', [ALL_KEYS / HEADS, 71]),
  weight('skips', 'BF16', [1, HEADS]),
  weight('depth_queries', 'BF16', [RANKED, 3]),
  weight('up_exps', 'BF16', [HIDDEN, INNER, EXPERTS]),
];

export const smallLayer: Layer = {
  operations,
  weights,
  statistics: [
    { names: ['q', 'k', 'v'], matrices: 1, columns: HIDDEN },
    { names: ['o'], matrices: 1, columns: HEADS * HEAD },
    { names: ['down_exps'], matrices: EXPERTS, columns: INNER },
    { names: ['gate_up_exps'], matrices: EXPERTS, columns: HIDDEN },
    { names: ['in_runs'], matrices: 1, columns: ALL_HEADS / 2 },
  ],
  registers: new Map([
    ...([
      ['normed', HIDDEN],
      ['queries', HEADS * HEAD],
      ['branch', HIDDEN],
    ] as const),
    ...([
      ['gate', WIDE],
      ['up', WIDE],
      ['logits', EXPERTS],
      ['routing', 2 * USED],
    ] as const),
    ['mixture', HIDDEN],
    ['decays', HEADS],
    ['strengths', HEADS],
    ['share', 1],
    ['heads', ALL_HEADS],
    ['summaries', ALL_KEYS],
    ['shares', SHARES],
    ['ranked', RANKED],
    ['chosen', USED],
  ]),
  reads: [{ register: 'hidden', width: HIDDEN }],
  leaves: [
    { register: 'hidden', width: HIDDEN },
    { register: 'keys', width: KEY_HEADS * HEAD },
    { register: 'values', width: KEY_HEADS * HEAD },
    { register: 'loss', width: 3 },
    { register: 'kept', width: ALL_HEADS },
  ],
  inputs: [{ register: 'targets', width: 1 }],
  multiplications: 0,
};

/** Numbers in (-1, 1), the same for the same seed. */
export function numbersOf(seed: number, count: number): Float32Array {
  let state = seed >>> 0;
  return Float32Array.from({ length: count }, () => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return state / 2 ** 31 - 1;
  });
}

/** Bytes of numbers in a type, and what they stand for. */
function store(type: WeightType, numbers: Float32Array): [Uint8Array, Float32Array] {
  if (type === 'F32') return [new Uint8Array(numbers.buffer), numbers];
  const halves = new Uint16Array(numbers.length);
  const stored = numbers.map((number, index) => {
    if (type === 'BF16') {
      halves[index] = toBits(number) >>> 16;
      return new Float32Array(Uint32Array.of((halves[index] ?? 0) << 16).buffer)[0] ?? 0;
    }
    // Of (-1, 1), cut to ten bits behind 2^-4: exponent 11 or less by hand is not needed.
    const whole = Math.trunc(number * 1024);
    const size = Math.abs(whole);
    const exponent = size === 0 ? 0 : Math.floor(Math.log2(size));
    const mantissa = size === 0 ? 0 : (size / 2 ** exponent - 1) * 1024;
    const sign = whole < 0 ? 0x8000 : 0;
    halves[index] = size === 0 ? 0 : sign | ((exponent - 10 + 15) << 10) | mantissa;
    return whole / 1024;
  });
  return [new Uint8Array(halves.buffer), stored];
}

export interface SmallModel extends InterpretedLayer {
  readonly placed: readonly PlacedWeight[];
}

/** Writes the weights into two files of the directory. */
export function writeSmallLayer(directory: string): SmallModel {
  // An odd beginning, so that nothing is aligned.
  const files = ['first', 'second'].map((name) => ({
    path: join(directory, name),
    bytes: [new Uint8Array(3)],
    size: 3,
  }));
  const numbers = new Map<TensorName, Float32Array>();
  const placed = weights.map((of, index): PlacedWeight => {
    const values = numbersOf(
      index,
      of.shape.reduce((a, b) => a * b),
    );
    // Below 2^-55, in some rows.
    if (of.tensor === 'gate') values.fill(2 ** -60, 40 * HIDDEN, 40 * HIDDEN + 5);
    // So that the state decays.
    if (of.tensor === 'rates') values.set(values.map((value) => -Math.abs(value)));
    const [bytes, stored] = store(of.type, values);
    numbers.set(of.tensor, stored);
    const rows = of.shape.slice(1).reduce((a, b) => a * b, 1);
    const rowBytes = bytes.length / rows;
    const cut = Math.floor(rows / 3);
    const pieces = files.flatMap((file, part): WeightPiece[] => {
      const [start, end] = part === 0 ? [0, cut] : [cut, rows];
      if (start === end) return [];
      const piece = { path: file.path, offset: file.size, rows: end - start };
      file.bytes.push(bytes.slice(start * rowBytes, end * rowBytes));
      file.size += (end - start) * rowBytes;
      return [piece];
    });
    return { weight: of, pieces };
  });
  for (const { path, bytes } of files) writeFileSync(path, Buffer.concat(bytes));
  const angles = numbersOf(99, (POSITIONS_MAX * HEAD) / 2);
  const table = { cosine: angles, sine: angles.map((a) => a / 2) };
  return { layer: smallLayer, numbers, tables: [table, table], placed };
}
