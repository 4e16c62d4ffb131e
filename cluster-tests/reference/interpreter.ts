/**
 * Reference interpreter: a layer's list of operations over a micro-batch, number by number.
 *
 *   Layer + weights as numbers ──▶ interpretLayer ──▶ state, sums, bad chunks: what kernels/cpu/executor/executor.cpp gives
 *
 * It knows no threads, no panels, no places and no batches; every register has memory of its own.
 * Read next: operations.ts.
 */

import type { Layer, Operation, Register, TensorName } from '../../daemon/core/models/forward.ts';
import { assert } from '../../daemon/util/assert.ts';
import { add, fma, multiply, round } from './binary32.ts';
import { type ChunkOperation, interpretChunk, runsOf } from './chunk-operations.ts';
import { dotWith } from './matmul.ts';
import * as det1 from './operations.ts';

export interface InterpretedUbatch {
  readonly chunks: number;
  readonly positions: number;
  /** (tokens × width) by register, in place. */
  readonly state: ReadonlyMap<Register, Float32Array>;
  readonly sums?: Uint8Array;
}

export interface InterpretedLayer {
  readonly layer: Layer;
  /** Numbers of a weight, as stored. */
  readonly numbers: ReadonlyMap<TensorName, Float32Array>;
  readonly tables: readonly { readonly cosine: Float32Array; readonly sine: Float32Array }[];
}

type Of<Kind extends Operation['kind']> = Extract<Operation, { kind: Kind }>;
type OfOneToken = Exclude<
  Operation,
  ChunkOperation | Of<'collect' | 'moments' | 'head moments' | 'experts' | 'pool'>
>;
type InPlace = Of<'scale' | 'log scale' | 'clip' | 'multiply' | 'bias' | 'apply'>;

const at = (numbers: ArrayLike<number>, index: number): number => numbers[index] ?? Number.NaN;

/** What a layer computed. */
export interface LayerRun {
  readonly registers: ReadonlyMap<Register, Float32Array>;
  /** For each of the layer's statistics, over the whole micro-batch. */
  readonly statistics: readonly ChunkSums[];
  /** Inputs of matmuls by the first name of their statistic; those of experts are not kept. */
  readonly inputs: ReadonlyMap<TensorName, Float32Array>;
  /** (tokens, slots): the experts of each token, ascending; empty where there are none. */
  readonly experts: readonly number[];
  /** (tokens, vocabulary), after the cap: of the head alone. */
  readonly logits: Float32Array;
}

export interface ChunkSums {
  /** (matrices, columns) */
  readonly squares: Float64Array;
  /** (matrices) */
  readonly counts: Float64Array;
}

/** @returns also the chunks with a number that is not finite, ascending */
export function interpretLayer(
  model: InterpretedLayer,
  ubatch: InterpretedUbatch,
): LayerRun & { bad: number[] } {
  const run = new LayerInterpreter(model, ubatch);
  for (const operation of model.layer.operations) run.step(operation);
  const { registers, statistics, inputs, experts, logits } = run;
  return { registers, statistics, inputs, experts, logits, bad: run.badChunks() };
}

/** `work` on a copy of each run of `width` numbers. */
export function inRuns(
  numbers: Float32Array,
  width: number,
  work: (run: Float32Array) => Float32Array,
): Float32Array {
  const made = numbers.slice();
  for (let start = 0; start < made.length; start += width) {
    made.set(work(made.slice(start, start + width)), start);
  }
  return made;
}

/** `gate` may have one number for each run of `up`. */
function gated(
  operation: Of<'gate' | 'experts'>,
  gate: Float32Array,
  up: Float32Array,
): Float32Array {
  const each = gateFunction(operation);
  return up.map((u, i) => each(at(gate, Math.floor((i * gate.length) / up.length)), u));
}

function gateFunction(operation: Of<'gate' | 'experts'>): (g: number, u: number) => number {
  const { activation, limit } = operation;
  if (activation === 'relu2') return (_, u) => det1.functions.relu2(u);
  if (activation !== 'situ') return limit ? det1.limitedGate(round(limit)) : det1.gates[activation];
  return det1.situGate(round(operation.gateCap ?? 0), round(operation.upCap ?? 0));
}

class LayerInterpreter implements LayerRun {
  readonly registers = new Map<Register, Float32Array>();
  readonly statistics: readonly ChunkSums[];
  readonly inputs = new Map<TensorName, Float32Array>();
  readonly experts: number[] = [];
  logits = new Float32Array();
  readonly #model: InterpretedLayer;
  readonly #ubatch: InterpretedUbatch;
  readonly #tokens: number;
  readonly #bad = new Set<number>();

  constructor(model: InterpretedLayer, ubatch: InterpretedUbatch) {
    this.#model = model;
    this.#ubatch = ubatch;
    this.#tokens = ubatch.chunks * ubatch.positions;
    const outputs = model.layer.leaves.map(({ register, width }) => [register, width] as const);
    for (const [register, width] of [...model.layer.registers, ...outputs]) {
      this.registers.set(register, new Float32Array(this.#tokens * width));
    }
    for (const [register, numbers] of ubatch.state) this.registers.set(register, numbers);
    this.statistics = model.layer.statistics.map(({ matrices, columns }) => ({
      squares: new Float64Array(matrices * columns),
      counts: new Float64Array(matrices),
    }));
  }

  badChunks(): number[] {
    const { chunks, positions } = this.#ubatch;
    for (const { register } of this.#model.layer.leaves) {
      for (let token = 0; token < this.#tokens; token++) {
        const isSound = this.#row(register, token).every(Number.isFinite);
        if (!isSound) this.#bad.add(Math.floor(token / positions));
      }
    }
    return Array.from({ length: chunks }, (_, chunk) => chunk).filter((c) => this.#bad.has(c));
  }

  step(operation: Operation): void {
    switch (operation.kind) {
      case 'moments':
      case 'head moments':
        throw new Error('refine/gram.test.ts has these');
      case 'attention':
      case 'convolve':
      case 'delta':
      case 'scan':
        this.#alongChunks(operation);
        break;
      case 'collect':
        this.#collect(operation);
        break;
      case 'experts':
        this.#experts(operation);
        break;
      case 'pool':
        this.#pool(operation);
        break;
      default:
        this.#each((token) => this.#row(operation.into, token).set(this.#rowOf(operation, token)));
    }
  }

  #each(work: (token: number) => void): void {
    for (let token = 0; token < this.#tokens; token++) work(token);
  }

  /** What an operation that looks at one token alone makes of it. */
  #rowOf(operation: OfOneToken, token: number): ArrayLike<number> {
    const into = this.#row(operation.into, token);
    switch (operation.kind) {
      case 'norm': {
        const { width, weight, epsilon } = operation;
        const numbers = weight === undefined ? undefined : this.#numbers(weight);
        return inRuns(this.#row(operation.from, token), width, (run) =>
          det1.norm(run, numbers, epsilon),
        );
      }
      case 'product': {
        const { weight, runs = 1 } = operation;
        const from = this.#row(operation.from, token);
        return runsOf(from, from.length / runs).flatMap((x, run) => [
          ...this.#matmul(weight, run, x, into.length / runs),
        ]);
      }
      case 'put': {
        const { from, run, first, width } = operation;
        const parts = runsOf(this.#row(from, token), width);
        for (const [index, part] of parts.entries()) into.set(part, index * run + first);
        return into;
      }
      case 'choose':
        return this.#choose(operation, token);
      case 'mix':
        return this.#mix(operation, token);
      case 'connect': {
        const [scales, bias] = [this.#numbers(operation.scales), this.#numbers(operation.bias)];
        return det1.connect(into, { scales, bias }, operation);
      }
      case 'dot': {
        const [left, right] = [this.#row(operation.left, token), this.#row(operation.right, token)];
        const width = left.length / into.length;
        return runsOf(left, width).map((run, i) => det1.dot(run, right.subarray(i * width)));
      }
      case 'unpair': {
        const { from, width } = operation;
        const row = this.#row(from, token);
        const half = width / 2;
        return row.map((_, i) => {
          const place = i % width;
          return at(row, i - place + (place < half ? 2 * place : 2 * (place - half) + 1));
        });
      }
      case 'take': {
        const { from, run, first, width } = operation;
        return this.#row(from, token).filter((_, i) => i % run >= first && i % run < first + width);
      }
      case 'rotate':
        return this.#rotated(operation, token);
      case 'gate':
        return gated(operation, this.#row(operation.gate, token), this.#row(operation.up, token));
      case 'route': {
        const scales = operation.scales === undefined ? undefined : this.#numbers(operation.scales);
        const logits = this.#row(operation.logits, token);
        const { chosen, weights } = det1.route(logits, operation.used, scales);
        this.experts.push(...chosen);
        return chosen.flatMap((expert, i) => [expert, at(weights, i)]);
      }
      case 'add': {
        const right = this.#row(operation.right, token);
        return this.#row(operation.left, token).map((x, i) => add(x, at(right, i)));
      }
      case 'compare':
        throw new Error('no model has a comparison: score.test.ts checks it');
      case 'loss':
        return this.#loss(operation, token);
      case 'depth attention': {
        const query = this.#numbers(operation.weight).subarray(operation.row * into.length);
        const states = runsOf(this.#row(operation.from, token), into.length);
        return det1.depthAttention(states, query.subarray(0, into.length));
      }
      default:
        return this.#changed(operation, into, token % this.#ubatch.positions);
    }
  }

  #changed(operation: InPlace, into: Float32Array, position: number): Float32Array {
    switch (operation.kind) {
      case 'scale':
        return into.map((x) => multiply(x, round(operation.factor)));
      case 'multiply': {
        const weight = this.#numbers(operation.weight);
        return into.map((x, i) => multiply(x, at(weight, Math.min(i, weight.length - 1))));
      }
      case 'bias': {
        const bias = this.#numbers(operation.weight);
        return into.map((x, i) => add(x, at(bias, i)));
      }
      case 'apply':
        return into.map(det1.functions[operation.function]);
      case 'log scale': {
        const factor = det1.logScale(position, round(operation.rate), operation.floor);
        return into.map((x) => multiply(x, factor));
      }
      case 'clip':
        return inRuns(into, operation.width, (run) => det1.clip(run, round(operation.limit)));
    }
  }

  #choose(operation: Of<'choose'>, token: number): number[] {
    const scores = this.#row(operation.logits, token).map(det1.functions[operation.scoring]);
    const bias = operation.bias === undefined ? undefined : this.#numbers(operation.bias);
    const chosen =
      operation.chosen === undefined
        ? det1.choose(operation, scores, bias)
        : [...this.#row(operation.chosen, token).toSorted()];
    const weights = det1.weigh(operation, scores, chosen);
    const scaleOf = (expert: number): number =>
      operation.scales === undefined ? 1 : at(this.#numbers(operation.scales), expert);
    this.experts.push(...chosen);
    return chosen.flatMap((expert, i) => [expert, Math.fround(at(weights, i) * scaleOf(expert))]);
  }

  #mix({ into, from, shares, width }: Of<'mix'>, token: number): Float32Array {
    const runs = runsOf(this.#row(from, token), width);
    const row = this.#row(into, token);
    const share = (i: number, j: number): number =>
      shares === undefined ? 1 : at(this.#row(shares, token), (i * row.length) / width + j);
    return row.map((_, place) => {
      const [j, c] = [Math.floor(place / width), place % width];
      return runs.reduce((sum, run, i) => fma(share(i, j), at(run, c), sum), 0);
    });
  }

  #pool({ into, values, gate, weight }: Of<'pool'>): void {
    const [columns = 0, ratio = 1] = this.#weight(weight).shape;
    const width = this.#row(into, 0).length;
    const block = (first: number, column: number): det1.PooledRow[] =>
      runsOf(this.#numbers(weight), columns).map((bias, j) => ({
        values: this.#row(values, first + j).subarray(column, column + width),
        gates: this.#row(gate, first + j).subarray(column),
        bias: bias.subarray(column),
      }));
    const { positions } = this.#ubatch;
    this.#each((token) => {
      const position = token % positions;
      const row = this.#row(into, token).fill(0);
      if (position % ratio !== 0 || position + ratio > positions) return;
      const before = columns > width && position > 0 ? block(token - ratio, 0) : [];
      row.set(det1.pool([...before, ...block(token, columns - width)]));
    });
  }

  #rotated(
    { into, width, table, rotated = width, pairing }: Of<'rotate'>,
    token: number,
  ): ArrayLike<number> {
    const start = (token % this.#ubatch.positions) * (rotated / 2);
    const angles = this.#model.tables[table];
    const of = (all: Float32Array = new Float32Array(0)) => all.subarray(start);
    return inRuns(this.#row(into, token), width, (run) => {
      const [cosine, sine] = [of(angles?.cosine), of(angles?.sine)];
      if (pairing === undefined) det1.rope(run.subarray(0, rotated), cosine, sine);
      else det1.ropeNeighbours(run.subarray(-rotated), cosine, sine, pairing !== 'neighbours');
      return run;
    });
  }

  /** Views of the rows of one chunk. */
  #chunk(register: Register, chunk: number): Float32Array[] {
    const { positions } = this.#ubatch;
    return Array.from({ length: positions }, (_, p) => this.#row(register, chunk * positions + p));
  }

  /** With the expert's row of a bias, if there is one. */
  #biased(numbers: Float32Array, bias: TensorName | undefined, expert: number): Float32Array {
    if (bias === undefined) return numbers;
    return numbers.map((x, i) => add(x, at(this.#numbers(bias), expert * numbers.length + i)));
  }

  #alongChunks(operation: ChunkOperation): void {
    const numbers = (tensor: TensorName): Float32Array => this.#numbers(tensor);
    for (let chunk = 0; chunk < this.#ubatch.chunks; chunk++) {
      interpretChunk({ rows: (register) => this.#chunk(register, chunk), numbers }, operation);
    }
  }

  #experts(operation: Of<'experts'>): void {
    const { routing, used, gateUp, down, statistics } = operation;
    const inner = this.#weight(down).shape[0] ?? 0;
    const inputs = new Map<string, Float32Array[]>();
    const between = new Map<string, Float32Array[]>();
    this.#each((token) => {
      const chunk = Math.floor(token / this.#ubatch.positions);
      const from = this.#row(operation.from, token);
      const sum = new Float32Array(from.length);
      const pairs = this.#row(routing, token);
      for (let place = 0; place < used; place++) {
        const expert = at(pairs, 2 * place);
        const weight = at(pairs, 2 * place + 1);
        const both = this.#matmul(gateUp, expert, from);
        const scaled = (numbers: Float32Array, scale?: TensorName): Float32Array =>
          scale === undefined
            ? numbers
            : numbers.map((x) => multiply(x, at(this.#numbers(scale), expert)));
        const gate = this.#biased(
          scaled(both.subarray(0, inner), operation.gateScale),
          operation.gateBias,
          expert,
        );
        const up = this.#biased(
          scaled(both.subarray(-inner), operation.upScale),
          operation.upBias,
          expert,
        );
        const x = gated(operation, gate, up);
        const y = this.#biased(this.#matmul(down, expert, x), operation.downBias, expert);
        sum.set(sum.map((part, i) => fma(weight, at(y, i), part)));
        const key = `${expert} ${chunk}`;
        inputs.set(key, [...(inputs.get(key) ?? []), from]);
        between.set(key, [...(between.get(key) ?? []), x]);
      }
      this.#row(operation.into, token).set(sum);
    });
    for (const [statistic, rowsOf] of [
      [statistics[0], inputs],
      [statistics[1], between],
    ] as const) {
      for (const [key, rows] of rowsOf) {
        const [expert = 0, chunk = 0] = key.split(' ').map(Number);
        this.#addSquares(statistic, expert, chunk, rows);
      }
    }
  }

  #loss(operation: Of<'loss'>, token: number): ArrayLike<number> {
    const from = this.#row(operation.from, token);
    const target = this.#row(operation.targets, token)[0] ?? 0;
    const { softcap } = operation;
    const logits = this.#matmul(operation.weight, 0, from).map((z) =>
      softcap === 0 ? z : det1.softcap(z, round(softcap)),
    );
    if (token === 0) this.logits = new Float32Array(this.#tokens * logits.length);
    this.logits.set(logits, token * logits.length);
    const { largest, sum } = det1.logSumOfRow(logits);
    return [largest, sum, logits[target] ?? 0];
  }

  #collect({ from, statistic }: Of<'collect'>): void {
    const { names = [], columns = 1 } = this.#model.layer.statistics[statistic] ?? {};
    this.inputs.set(names[0] ?? '', this.registers.get(from)?.slice() ?? new Float32Array());
    for (let chunk = 0; chunk < this.#ubatch.chunks; chunk++) {
      for (let first = 0; first < this.#row(from, 0).length; first += columns) {
        const rows = this.#chunk(from, chunk).map((row) => row.subarray(first));
        this.#addSquares(statistic, 0, chunk, rows);
      }
    }
  }

  /** DET-1.md §12, at the place that a layer's group sums have for it. */
  #addSquares(statistic: number, matrix: number, chunk: number, rows: Float32Array[]): void {
    const columns = this.#model.layer.statistics[statistic]?.columns ?? 0;
    const squares = det1.squares(rows, columns);
    const own = this.statistics[statistic];
    assert(own !== undefined, 'the layer has this statistic');
    own.squares.set(
      squares.map((q, c) => q + at(own.squares, matrix * columns + c)),
      matrix * columns,
    );
    own.counts[matrix] = at(own.counts, matrix) + rows.length;
    const { sums } = this.#ubatch;
    if (sums === undefined) return;
    const view = new DataView(sums.buffer, sums.byteOffset, sums.byteLength);
    const { statistics } = this.#model.layer;
    const size = (list: typeof statistics): number =>
      list.reduce((total, { matrices, columns }) => total + matrices * columns, 0);
    const before = statistics.slice(0, statistic);
    squares.forEach((q, column) => {
      const fixed = det1.fixedPoint(q);
      if (fixed === undefined) {
        this.#bad.add(chunk);
        return;
      }
      const place = 16 * (size(before) + matrix * columns + column);
      const low = view.getBigUint64(place, true);
      const total = (view.getBigInt64(place + 8, true) << 64n) + low + fixed;
      view.setBigUint64(place, BigInt.asUintN(64, total), true);
      view.setBigInt64(place + 8, total >> 64n, true);
    });
    const counts = before.reduce((total, { matrices }) => total + matrices, matrix);
    const place = 16 * size(statistics) + 8 * counts;
    view.setBigUint64(place, view.getBigUint64(place, true) + BigInt(rows.length), true);
  }

  #matmul(tensor: TensorName, matrix: number, x: Float32Array, some?: number): Float32Array {
    const { isKeptF32, shape, inputBlock } = this.#weight(tensor);
    const { precision } = this.#model.layer;
    const [columns = 0, all = 1] = shape;
    const rows = some ?? all;
    const numbers = this.#numbers(tensor).subarray(matrix * rows * columns);
    const given = inputBlock === undefined ? x : det1.inEightBits(x, inputBlock);
    const dot = dotWith(given, isKeptF32 ? undefined : precision);
    return new Float32Array(rows).map((_, n) =>
      dot(numbers.subarray(n * columns).subarray(0, columns)),
    );
  }

  #row(register: Register, token: number): Float32Array {
    const numbers = this.registers.get(register) ?? new Float32Array(0);
    const width = numbers.length / this.#tokens;
    return numbers.subarray(token * width, (token + 1) * width);
  }

  #weight(tensor: TensorName): Layer['weights'][number] {
    const weight = this.#model.layer.weights.find((other) => other.tensor === tensor);
    if (weight === undefined) throw new Error(`no weight ${tensor}`);
    return weight;
  }

  #numbers(tensor: TensorName): Float32Array {
    return this.#model.numbers.get(tensor) ?? new Float32Array(0);
  }
}
