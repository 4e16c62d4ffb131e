/**
 * Builds one layer's list of operations.
 *
 *   kit/layer-builder.ts ──▶ LayerWriter ──▶ Layer  (read next: forward.ts)
 *
 * Widths follow from the weights' shapes and are checked as the list is built, so a finished list is
 * consistent.
 */

import { assert } from '../../../util/assert.ts';
import { isSourceDtype } from '../../checkpoint/checkpoint.ts';
import type { ModelTensor } from '../family.ts';
import type {
  Activation,
  Operation,
  Register,
  TensorName,
  UnaryFunction,
  Weight,
} from '../forward.ts';
import { scaleName } from '../gguf-forms.ts';
import { asWeight } from '../stored-form.ts';
import { LayerDraft } from './layer-draft.ts';

/** The weights of a checkpoint, by the names that layers call them. */
export function weightsOf(tensors: readonly ModelTensor[]): Map<TensorName, Weight> {
  const weights = new Map<TensorName, Weight>();
  for (const { name, shape, keepF32, parts, source } of tensors) {
    if (source.kind !== 'checkpoint') continue;
    const { dtype, form, scaling } = asWeight(source);
    const blocks = isSourceDtype(dtype) ? undefined : dtype;
    // Each holds the numbers of the blocks exactly.
    const widened = dtype === 'MXFP4' ? 'BF16' : 'F32';
    const type = isSourceDtype(dtype) ? dtype : widened;
    weights.set(name, {
      tensor: name,
      type,
      isKeptF32: keepF32,
      // A GGUF may add a fourth dimension of size 1.
      shape: shape[3] === 1 ? shape.slice(0, 3) : shape,
      scaling,
      blocks,
      form,
      parts,
    });
  }
  return weights;
}

/** A norm without a weight only divides by the RMS. */
interface NormOptions {
  readonly epsilon: number;
  /** The whole register by default. */
  readonly width?: number;
  readonly weight?: TensorName;
}

type Fields<Kind> = Omit<Extract<Operation, { kind: Kind }>, 'kind'>;

type AttentionOptions = Omit<Fields<'attention'>, 'heads' | 'keyHeads'>;

type ExpertsOptions = Pick<
  Fields<'experts'>,
  'into' | 'from' | 'routing' | 'used' | 'activation' | 'limit' | 'gateCap' | 'upCap'
>;

type ConvolutionOptions = Pick<Fields<'convolve'>, 'isLinear' | 'tokenTaps'>;

interface LossOptions {
  readonly into: Register;
  readonly from: Register;
  readonly weight: TensorName;
  readonly targets: Register;
  readonly softcap: number;
}

/** The largest logit, the sum of exp over all of them, the target's logit. */
const LOSS_NUMBERS = 3;
const GATE = 'ffn_gate_exps.weight';
const UP = 'ffn_up_exps.weight';
const DOWN = 'ffn_down_exps.weight';

const countNumbers = ({ shape }: Weight): number => shape.reduce((all, size) => all * size, 1);

export class LayerWriter extends LayerDraft {
  norm(into: Register, from: Register, { epsilon, weight, width: some }: NormOptions): void {
    const all = this.width(from);
    const width = some ?? all;
    assert(all % width === 0, `${from} is no whole number of runs of ${width}`);
    this.hold(into, all);
    this.operations.push({
      kind: 'norm',
      into,
      from,
      width,
      ...(weight !== undefined && { weight: this.weights.use(weight, [width]).tensor }),
      epsilon: Math.fround(epsilon),
    });
  }

  scale(into: Register, factor: number): void {
    this.width(into);
    this.operations.push({ kind: 'scale', into, factor: Math.fround(factor) });
  }

  logScale(into: Register, rate: number, floor: number): void {
    this.width(into);
    this.operations.push({ kind: 'log scale', into, rate: Math.fround(rate), floor });
  }

  clip(into: Register, width: number, limit: number): void {
    assert(this.width(into) % width === 0, `${into} is no whole number of runs of ${width}`);
    this.operations.push({ kind: 'clip', into, width, limit: Math.fround(limit) });
  }

  multiply(into: Register, name: TensorName): void {
    const weight = this.weights.use(name);
    const numbers = countNumbers(weight);
    assert(numbers === 1 || numbers === this.width(into), `${weight.tensor} does not fit ${into}`);
    this.operations.push({ kind: 'multiply', into, weight: weight.tensor });
  }

  bias(into: Register, name: TensorName): void {
    const weight = this.weights.use(name, [this.width(into)]);
    this.operations.push({ kind: 'bias', into, weight: weight.tensor });
  }

  /** Also accepts a part of a fused tensor, whose matmul is computed once for all parts. */
  matmul(into: Register, from: Register, name: TensorName): void {
    const fused = this.weights.holder(name);
    if (fused === name) {
      this.#matmul(into, from, name);
      return;
    }
    // Its register is named after the tensor.
    if (!this.widths.has(fused)) {
      this.#matmul(fused, from, fused);
      const bias = fused.replace(/weight$/, 'bias');
      if (this.has(bias)) this.bias(fused, bias);
    }
    let first = 0;
    for (const { name: part, rows: width } of this.weights.find(fused).parts ?? []) {
      if (part === `${this.weights.prefix}${name}`) {
        this.hold(into, width);
        this.operations.push({
          kind: 'take',
          into,
          from: fused,
          run: this.width(fused),
          first,
          width,
        });
      }
      first += width;
    }
  }

  #matmul(into: Register, from: Register, name: TensorName): void {
    const weight = this.weights.use(name);
    const [columns = 0, rows = 1] = weight.shape;
    assert(columns === this.width(from), `${weight.tensor} does not fit ${from}`);
    assert(into !== from, `${weight.tensor} would overwrite what it reads`);
    this.hold(into, rows);
    this.multiplications += columns * rows;
    this.operations.push({ kind: 'product', into, from, weight: weight.tensor });
    // The scale of a router, which is kept in F32, applies to its input.
    const scale = scaleName(name);
    if (!weight.isKeptF32 && scale !== name && this.has(scale)) this.multiply(into, scale);
  }

  /**
   * Multiplies each run of `from` by its own matrix of a tensor, or by its own part of the rows, and collects
   * it. Only separate matrices get separate sums, since a matrix has one weight for each column.
   */
  matmulRuns(into: Register, from: Register, name: TensorName): void {
    const { tensor, shape } = this.weights.use(name);
    const [columns = 0, rows = 1, matrices = 1] = shape;
    const runs = this.width(from) / columns;
    assert(
      Number.isInteger(runs) && (rows * matrices) % runs === 0,
      `${tensor} does not fit ${from}`,
    );
    const sums = { names: [tensor], matrices: 1, columns: columns * matrices };
    this.hold(into, rows * matrices);
    this.multiplications += columns * rows * matrices;
    this.operations.push(
      { kind: 'collect', from, statistic: this.statistics.push(sums) - 1 },
      { kind: 'product', into, from, weight: tensor, runs },
    );
  }

  rope(into: Register, width: number, table: number, rotated?: number): void {
    assert(this.width(into) % width === 0, `${into} is no whole number of heads of ${width}`);
    this.operations.push({ kind: 'rotate', into, width, table, rotated });
  }

  /** RoPE of the last `rotated` numbers of each head, as neighbours. */
  ropeLast(options: Required<Fields<'rotate'>>): void {
    assert(this.width(options.into) % options.width === 0, `${options.into} has no whole heads`);
    this.operations.push({ kind: 'rotate', ...options });
  }

  /** The reverse of `split`: each of the runs of `into` gets a run of every part, in their order. */
  join(into: Register, parts: readonly Register[], runs = 1): void {
    const run = parts.reduce((sum, part) => sum + this.width(part), 0) / runs;
    this.hold(into, runs * run);
    let first = 0;
    for (const from of parts) {
      const width = this.width(from) / runs;
      assert(Number.isInteger(width), `${from} is not ${runs} runs`);
      this.operations.push({ kind: 'put', into, from, run, first, width });
      first += width;
    }
  }

  /** The first `width` numbers of every `run`. */
  truncate(into: Register, from: Register, run: number, width: number): void {
    this.hold(into, (this.width(from) / run) * width);
    this.operations.push({ kind: 'take', into, from, run, first: 0, width });
  }

  copy(into: Register, from: Register): void {
    this.truncate(into, from, this.width(from), this.width(from));
  }

  apply(into: Register, applied: UnaryFunction): void {
    this.width(into);
    this.operations.push({ kind: 'apply', into, function: applied });
  }

  /** Without shares, the sum of the runs. */
  mix(into: Register, from: Register, width: number, shares?: Register): void {
    const runs = shares === undefined ? 1 : this.width(shares) / (this.width(from) / width);
    assert(Number.isInteger(runs), `${shares} does not fit ${from}`);
    this.hold(into, runs * width);
    this.operations.push({ kind: 'mix', into, from, shares, width });
  }

  /** @param from normalized states, each as wide as a row of the weight */
  depthAttention(into: Register, from: Register, name: TensorName, row = 0): void {
    const { tensor, shape } = this.weights.use(name);
    const [width = 0, rows = 1] = shape;
    assert(this.width(from) % width === 0 && row < rows, `${tensor} does not fit ${from}`);
    this.hold(into, width);
    this.operations.push({ kind: 'depth attention', into, from, weight: tensor, row });
  }

  connect(options: Fields<'connect'>): void {
    const scales = this.weights.use(options.scales).tensor;
    const bias = this.weights.use(options.bias, [this.width(options.into)]).tensor;
    const epsilon = Math.fround(options.epsilon);
    this.operations.push({ kind: 'connect', ...options, scales, bias, epsilon });
  }

  /** @param width of each run */
  dot(into: Register, left: Register, right: Register, width: number): void {
    assert(this.width(left) === this.width(right), `${left} does not fit ${right}`);
    this.hold(into, this.width(left) / width);
    this.operations.push({ kind: 'dot', into, left, right });
  }

  /** @param width of the result: that of the values, or half of it where blocks overlap */
  pool(options: Fields<'pool'>, width: number): void {
    this.hold(options.into, width);
    this.operations.push({
      kind: 'pool',
      ...options,
      weight: this.weights.use(options.weight).tensor,
    });
  }

  /** @param parts the widths of the registers that each run of `from` is cut into, in their order */
  split(from: Register, parts: Readonly<Record<Register, number>>): void {
    const run = Object.values(parts).reduce((sum, width) => sum + width, 0);
    const runs = this.width(from) / run;
    assert(Number.isInteger(runs), `${from} is no whole number of runs of ${run}`);
    let first = 0;
    for (const [into, width] of Object.entries(parts)) {
      this.hold(into, runs * width);
      this.operations.push({ kind: 'take', into, from, run, first, width });
      first += width;
    }
  }

  convolve(
    into: Register,
    name: TensorName,
    dilation?: number,
    options: ConvolutionOptions = {},
  ): void {
    const weight = this.weights.use(name);
    const [taps = 0] = weight.shape;
    assert(
      countNumbers(weight) === taps * this.width(into),
      `${weight.tensor} does not fit ${into}`,
    );
    this.operations.push({ kind: 'convolve', into, weight: weight.tensor, dilation, ...options });
  }

  scan(options: Fields<'scan'>): void {
    const shape = [1, this.width(options.steps)];
    const weight = this.weights.use(options.weight, shape).tensor;
    const skip = this.weights.use(options.skip, shape).tensor;
    // Each number of the state decays, is written and is read.
    this.multiplications += 3 * options.width * this.width(options.into);
    this.operations.push({ kind: 'scan', ...options, weight, skip });
  }

  delta(options: Fields<'delta'>): void {
    const { into, width } = options;
    const weight = this.weights.use(options.weight, [this.width(into) / width]);
    // Each number of the state is read, decays, is written and is read again.
    this.multiplications += 4 * width * this.width(into);
    this.operations.push({ kind: 'delta', ...options, weight: weight.tensor });
  }

  unpair(into: Register, from: Register, width: number): void {
    assert(into !== from, `${into} would overwrite what it reads`);
    this.hold(into, this.width(from));
    this.operations.push({ kind: 'unpair', into, from, width });
  }

  attention(options: AttentionOptions): void {
    const { into, queries, keys, values, width } = options;
    const heads = this.width(queries) / width;
    const keyHeads = this.width(keys) / width;
    assert(Number.isInteger(heads / keyHeads), `${queries} does not divide among ${keys}`);
    assert(this.width(values) === this.width(keys), `${values} does not fit ${keys}`);
    this.hold(into, heads * width);
    const sinks = this.weights.optional(options.sinks);
    const table = options.distances && { distances: this.weights.use(options.distances).tensor };
    this.operations.push({ kind: 'attention', ...options, heads, keyHeads, sinks, ...table });
  }

  gate(into: Register, gate: Register, up: Register, activation: Activation, limit?: number): void {
    assert(this.width(up) % this.width(gate) === 0, `${gate} does not fit ${up}`);
    this.hold(into, this.width(up));
    this.operations.push({ kind: 'gate', into, gate, up, activation, limit });
  }

  /** Softmax routing. If the results of the experts have scales, they go into the weights. */
  route(into: Register, logits: Register, used: number): void {
    const scales = this.weights.optional('ffn_down_exps.scale');
    this.hold(into, 2 * used);
    this.operations.push({ kind: 'route', into, logits, used, scales });
  }

  /** Routing by scores. */
  choose(options: Fields<'choose'>): void {
    this.hold(options.into, 2 * options.used);
    const [bias, factor] = [this.weights.optional(options.bias), Math.fround(options.factor)];
    const scales = this.weights.optional(scaleName(DOWN));
    this.operations.push({ kind: 'choose', ...options, bias, factor, scales });
  }

  /** The matmuls of the selected experts, with what they collect, and the biases and scales that they have. */
  experts(options: ExpertsOptions): void {
    const { into, from, used } = options;
    const inputs = options.activation === 'relu2' ? [UP] : [GATE, UP];
    const names = [...new Set(inputs.map((name) => this.weights.holder(name)))];
    const [name = '', other] = names;
    const gateUp = other === undefined ? this.weights.use(name) : this.weights.joined(name, other);
    const down = this.weights.use(DOWN);
    const [columns = 0, bothRows = 0, experts = 1] = gateUp.shape;
    const [middle = 0, rows = 0] = down.shape;
    const fits = columns === this.width(from) && bothRows === inputs.length * middle;
    assert(fits, `${gateUp.tensor} does not fit ${from} and ${down.tensor}`);
    assert((down.shape[2] ?? 1) === experts, `${down.tensor} has other experts`);
    this.hold(into, rows);
    this.multiplications += used * (columns * bothRows + middle * rows);
    this.operations.push({
      kind: 'experts',
      ...options,
      gateUp: gateUp.tensor,
      down: down.tensor,
      gateBias: this.weights.optional('ffn_gate_exps.bias'),
      upBias: this.weights.optional('ffn_up_exps.bias'),
      downBias: this.weights.optional('ffn_down_exps.bias'),
      gateScale: inputs.includes(GATE) ? this.weights.optional(scaleName(name)) : undefined,
      upScale: this.weights.optional(scaleName(other ?? name)),
      statistics: [this.addStatistic(names), this.addStatistic([DOWN])],
    });
  }

  add(into: Register, left: Register, right: Register): void {
    assert(this.width(left) === this.width(right), `${left} does not fit ${right}`);
    this.hold(into, this.width(left));
    this.operations.push({ kind: 'add', into, left, right });
  }

  loss(options: LossOptions): void {
    const weight = this.weights.use(options.weight);
    const [columns = 0, rows = 1] = weight.shape;
    assert(columns === this.width(options.from), `${weight.tensor} does not fit ${options.from}`);
    assert(this.width(options.targets) === 1, 'a token has one target');
    this.hold(options.into, LOSS_NUMBERS);
    this.multiplications += columns * rows;
    const softcap = Math.fround(options.softcap);
    this.operations.push({ kind: 'loss', ...options, weight: weight.tensor, softcap });
  }
}
