/**
 * Builds one layer's list of operations, and tracks its registers, weights and sums.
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
  ActivationRegister,
  Layer,
  Operation,
  Register,
  Statistic,
  TensorName,
  UnaryFunction,
  Weight,
} from '../forward.ts';
import { scaleName } from '../gguf-forms.ts';
import { asWeight } from '../stored-form.ts';
import { LayerWeights } from './layer-weights.ts';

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
      shape,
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

interface AttentionOptions {
  readonly into: Register;
  readonly queries: Register;
  readonly keys: Register;
  readonly values: Register;
  /** Numbers per head. */
  readonly width: number;
  /** 0 means none. */
  readonly window: number;
  readonly scale: number;
  readonly sinks?: TensorName;
  readonly summaries?: Register;
  readonly ratio?: number;
}

interface ExpertsOptions {
  readonly into: Register;
  readonly from: Register;
  readonly routing: Register;
  readonly used: number;
  readonly activation: Activation;
  readonly limit?: number;
}

interface LossOptions {
  readonly into: Register;
  readonly from: Register;
  readonly weight: TensorName;
  readonly targets: Register;
  readonly softcap: number;
}

/** The largest logit, the sum of exp over all of them, the target's logit. */
const LOSS_NUMBERS = 3;
const GATE_UP = ['ffn_gate_exps.weight', 'ffn_up_exps.weight'];
const DOWN = 'ffn_down_exps.weight';

export class LayerWriter {
  readonly #weights: LayerWeights;
  readonly #operations: Operation[] = [];
  readonly #statistics: Statistic[] = [];
  readonly #widths = new Map<Register, number>();
  readonly #reads: ActivationRegister[] = [];
  readonly #leaves: ActivationRegister[] = [];
  readonly #inputs: ActivationRegister[] = [];
  #multiplications = 0;
  #positionsMax: number | undefined;

  /** @param prefix is prepended to every tensor name that a method is given, such as `blk.3.` */
  constructor(weights: ReadonlyMap<TensorName, Weight>, prefix: string) {
    this.#weights = new LayerWeights(weights, prefix, () => this.#operations.length);
  }

  /** Whether the model has such a tensor. */
  has(name: TensorName): boolean {
    return this.#weights.has(name);
  }

  /** A tensor whose rows are looked up, so that the layer does not load it. */
  table(name: TensorName): Weight {
    return this.#weights.find(name);
  }

  /** Numbers per token. */
  width(register: Register): number {
    const width = this.#widths.get(register);
    assert(width !== undefined, `nothing has been put into ${register}`);
    return width;
  }

  /** A register that the layers before this one have left. */
  read(register: Register, width: number): void {
    this.#reads.push({ register, width });
    this.#widths.set(register, width);
  }

  /** A register that comes from the tokens alone. */
  input(register: Register, width: number): void {
    this.#inputs.push({ register, width });
    this.#widths.set(register, width);
  }

  /** Says that layers after this one read the register, as it is at the end. */
  leave(register: Register): void {
    this.#leaves.push({ register, width: this.width(register) });
  }

  /** Says that the layer leaves out an indexer, which selects every key of a chunk up to this length. */
  limitPositions(positions: number): void {
    this.#positionsMax = positions;
  }

  norm(into: Register, from: Register, { epsilon, weight, width: some }: NormOptions): void {
    const all = this.width(from);
    const width = some ?? all;
    assert(all % width === 0, `${from} is no whole number of runs of ${width}`);
    this.#holds(into, all);
    this.#operations.push({
      kind: 'norm',
      into,
      from,
      width,
      ...(weight !== undefined && { weight: this.#weights.use(weight, [width]).tensor }),
      epsilon: Math.fround(epsilon),
    });
  }

  scale(into: Register, factor: number): void {
    this.width(into);
    this.#operations.push({ kind: 'scale', into, factor: Math.fround(factor) });
  }

  multiply(into: Register, name: TensorName): void {
    const weight = this.#weights.use(name);
    const [numbers] = weight.shape;
    assert(numbers === 1 || numbers === this.width(into), `${weight.tensor} does not fit ${into}`);
    this.#operations.push({ kind: 'multiply', into, weight: weight.tensor });
  }

  bias(into: Register, name: TensorName): void {
    const weight = this.#weights.use(name, [this.width(into)]);
    this.#operations.push({ kind: 'bias', into, weight: weight.tensor });
  }

  /** Also accepts a part of a fused tensor, whose matmul is computed once for all parts. */
  matmul(into: Register, from: Register, name: TensorName): void {
    const fused = this.#weights.holder(name);
    if (fused === name) {
      this.#matmul(into, from, name);
      return;
    }
    // Its register is named after the tensor.
    if (!this.#widths.has(fused)) {
      this.#matmul(fused, from, fused);
      const bias = fused.replace(/weight$/, 'bias');
      if (this.has(bias)) this.bias(fused, bias);
    }
    let first = 0;
    for (const { name: part, rows: width } of this.#weights.find(fused).parts ?? []) {
      if (part === `${this.#weights.prefix}${name}`) {
        this.#holds(into, width);
        this.#operations.push({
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
    const weight = this.#weights.use(name);
    const [columns = 0, rows = 1] = weight.shape;
    assert(columns === this.width(from), `${weight.tensor} does not fit ${from}`);
    assert(into !== from, `${weight.tensor} would overwrite what it reads`);
    this.#holds(into, rows);
    this.#multiplications += columns * rows;
    this.#operations.push({ kind: 'product', into, from, weight: weight.tensor });
    // The scale of a router, which is kept in F32, applies to its input.
    const scale = scaleName(name);
    if (!weight.isKeptF32 && scale !== name && this.has(scale)) this.multiply(into, scale);
  }

  /**
   * Multiplies each run of `from` by its own matrix of a tensor, or by its own part of the rows, and collects
   * it. Only separate matrices get separate sums, since a matrix has one weight for each column.
   */
  matmulRuns(into: Register, from: Register, name: TensorName): void {
    const { tensor, shape } = this.#weights.use(name);
    const [columns = 0, rows = 1, matrices = 1] = shape;
    const runs = this.width(from) / columns;
    assert(
      Number.isInteger(runs) && (rows * matrices) % runs === 0,
      `${tensor} does not fit ${from}`,
    );
    const sums = { names: [tensor], matrices: 1, columns: columns * matrices };
    this.#holds(into, rows * matrices);
    this.#multiplications += columns * rows * matrices;
    this.#operations.push(
      { kind: 'collect', from, statistic: this.#statistics.push(sums) - 1 },
      { kind: 'product', into, from, weight: tensor, runs },
    );
  }

  /** Says that `from` is about to be multiplied by a matrix. Matrices with the same input share a statistic. */
  collect(from: Register, matrix: TensorName): void {
    const at = this.measure(from, matrix);
    this.#weights.add(this.#weights.find(this.#weights.holder(matrix)), at);
  }

  /**
   * As `collect`, for a matrix that only llama.cpp multiplies: the layer does not load it.
   * @returns the index of the operation that collects
   */
  measure(from: Register, matrix: TensorName): number {
    const name = this.#weights.holder(matrix);
    const weight = this.#weights.find(name);
    assert(this.width(from) === weight.shape[0], `${weight.tensor} does not fit ${from}`);
    const at = this.#operations.findLastIndex((each) =>
      each.kind === 'collect' ? each.from === from : 'into' in each && each.into === from,
    );
    const last = this.#operations[at];
    const index = last?.kind === 'collect' ? last.statistic : -1;
    const shared = this.#statistics[index];
    // A router, which stays in F32, has a statistic of its own.
    const isRouter = (tensor: TensorName) => this.#weights.isKeptF32(tensor);
    if (shared === undefined || [weight.tensor, ...shared.names].some(isRouter)) {
      return (
        this.#operations.push({ kind: 'collect', from, statistic: this.#statistic([name]) }) - 1
      );
    }
    this.#statistics[index] = { ...shared, names: [...new Set([...shared.names, weight.tensor])] };
    return at;
  }

  rope(into: Register, width: number, table: number, rotated?: number): void {
    assert(this.width(into) % width === 0, `${into} is no whole number of heads of ${width}`);
    this.#operations.push({ kind: 'rotate', into, width, table, rotated });
  }

  /** RoPE of the last `rotated` numbers of each head, as neighbours. */
  ropeLast(options: Required<Fields<'rotate'>>): void {
    assert(this.width(options.into) % options.width === 0, `${options.into} has no whole heads`);
    this.#operations.push({ kind: 'rotate', ...options });
  }

  /** The reverse of `split`: each of the runs of `into` gets a run of every part, in their order. */
  join(into: Register, parts: readonly Register[], runs = 1): void {
    const run = parts.reduce((sum, part) => sum + this.width(part), 0) / runs;
    this.#holds(into, runs * run);
    let first = 0;
    for (const from of parts) {
      const width = this.width(from) / runs;
      assert(Number.isInteger(width), `${from} is not ${runs} runs`);
      this.#operations.push({ kind: 'put', into, from, run, first, width });
      first += width;
    }
  }

  /** The first `width` numbers of every `run`. */
  truncate(into: Register, from: Register, run: number, width: number): void {
    this.#holds(into, (this.width(from) / run) * width);
    this.#operations.push({ kind: 'take', into, from, run, first: 0, width });
  }

  apply(into: Register, applied: UnaryFunction): void {
    this.width(into);
    this.#operations.push({ kind: 'apply', into, function: applied });
  }

  /** Without shares, the sum of the runs. */
  mix(into: Register, from: Register, width: number, shares?: Register): void {
    const runs = shares === undefined ? 1 : this.width(shares) / (this.width(from) / width);
    assert(Number.isInteger(runs), `${shares} does not fit ${from}`);
    this.#holds(into, runs * width);
    this.#operations.push({ kind: 'mix', into, from, shares, width });
  }

  connect(options: Fields<'connect'>): void {
    const scales = this.#weights.use(options.scales).tensor;
    const bias = this.#weights.use(options.bias, [this.width(options.into)]).tensor;
    const epsilon = Math.fround(options.epsilon);
    this.#operations.push({ kind: 'connect', ...options, scales, bias, epsilon });
  }

  /** @param width of each run */
  dot(into: Register, left: Register, right: Register, width: number): void {
    assert(this.width(left) === this.width(right), `${left} does not fit ${right}`);
    this.#holds(into, this.width(left) / width);
    this.#operations.push({ kind: 'dot', into, left, right });
  }

  /** @param width of the result: that of the values, or half of it where blocks overlap */
  pool(options: Fields<'pool'>, width: number): void {
    this.#holds(options.into, width);
    this.#operations.push({
      kind: 'pool',
      ...options,
      weight: this.#weights.use(options.weight).tensor,
    });
  }

  /** @param parts the widths of the registers that each run of `from` is cut into, in their order */
  split(from: Register, parts: Readonly<Record<Register, number>>): void {
    const run = Object.values(parts).reduce((sum, width) => sum + width, 0);
    const runs = this.width(from) / run;
    assert(Number.isInteger(runs), `${from} is no whole number of runs of ${run}`);
    let first = 0;
    for (const [into, width] of Object.entries(parts)) {
      this.#holds(into, runs * width);
      this.#operations.push({ kind: 'take', into, from, run, first, width });
      first += width;
    }
  }

  convolve(into: Register, name: TensorName, dilation?: number): void {
    const weight = this.#weights.use(name);
    assert(weight.shape[1] === this.width(into), `${weight.tensor} does not fit ${into}`);
    this.#operations.push({ kind: 'convolve', into, weight: weight.tensor, dilation });
  }

  delta(options: Fields<'delta'>): void {
    const { into, width } = options;
    const weight = this.#weights.use(options.weight, [this.width(into) / width]);
    // Each number of the state is read, decays, is written and is read again.
    this.#multiplications += 4 * width * this.width(into);
    this.#operations.push({ kind: 'delta', ...options, weight: weight.tensor });
  }

  unpair(into: Register, from: Register, width: number): void {
    assert(into !== from, `${into} would overwrite what it reads`);
    this.#holds(into, this.width(from));
    this.#operations.push({ kind: 'unpair', into, from, width });
  }

  attention(options: AttentionOptions): void {
    const { into, queries, keys, values, width } = options;
    const heads = this.width(queries) / width;
    const keyHeads = this.width(keys) / width;
    assert(Number.isInteger(heads / keyHeads), `${queries} does not divide among ${keys}`);
    assert(this.width(values) === this.width(keys), `${values} does not fit ${keys}`);
    this.#holds(into, heads * width);
    const sinks = this.#weights.optional(options.sinks);
    this.#operations.push({ kind: 'attention', ...options, heads, keyHeads, sinks });
  }

  gate(into: Register, gate: Register, up: Register, activation: Activation, limit?: number): void {
    assert([1, this.width(up)].includes(this.width(gate)), `${gate} does not fit ${up}`);
    this.#holds(into, this.width(up));
    this.#operations.push({ kind: 'gate', into, gate, up, activation, limit });
  }

  /** Softmax routing. If the results of the experts have scales, they go into the weights. */
  route(into: Register, logits: Register, used: number): void {
    const scales = this.#weights.optional('ffn_down_exps.scale');
    this.#holds(into, 2 * used);
    this.#operations.push({ kind: 'route', into, logits, used, scales });
  }

  /** Routing by scores. */
  choose(options: Fields<'choose'>): void {
    this.#holds(options.into, 2 * options.used);
    const [bias, factor] = [this.#weights.optional(options.bias), Math.fround(options.factor)];
    this.#operations.push({ kind: 'choose', ...options, bias, factor });
  }

  /** The matmuls of the selected experts, with what they collect, and the biases and scales that they have. */
  experts(options: ExpertsOptions): void {
    const { into, from, used } = options;
    const names = [...new Set(GATE_UP.map((name) => this.#weights.holder(name)))];
    const [name = '', other] = names;
    const gateUp =
      other === undefined ? this.#weights.use(name) : this.#weights.joined(name, other);
    const down = this.#weights.use(DOWN);
    const [columns = 0, bothRows = 0, experts = 1] = gateUp.shape;
    const [middle = 0, rows = 0] = down.shape;
    assert(columns === this.width(from) && bothRows === 2 * middle, `${gateUp.tensor} is no pair`);
    assert((down.shape[2] ?? 1) === experts, `${down.tensor} has other experts`);
    this.#holds(into, rows);
    this.#multiplications += used * (columns * bothRows + middle * rows);
    this.#operations.push({
      kind: 'experts',
      ...options,
      gateUp: gateUp.tensor,
      down: down.tensor,
      gateBias: this.#weights.optional('ffn_gate_exps.bias'),
      upBias: this.#weights.optional('ffn_up_exps.bias'),
      downBias: this.#weights.optional('ffn_down_exps.bias'),
      gateScale: this.#weights.optional(scaleName(name)),
      upScale: this.#weights.optional(scaleName(other ?? name)),
      statistics: [this.#statistic(names), this.#statistic([DOWN])],
    });
  }

  add(into: Register, left: Register, right: Register): void {
    assert(this.width(left) === this.width(right), `${left} does not fit ${right}`);
    this.#holds(into, this.width(left));
    this.#operations.push({ kind: 'add', into, left, right });
  }

  loss(options: LossOptions): void {
    const weight = this.#weights.use(options.weight);
    const [columns = 0, rows = 1] = weight.shape;
    assert(columns === this.width(options.from), `${weight.tensor} does not fit ${options.from}`);
    assert(this.width(options.targets) === 1, 'a token has one target');
    this.#holds(options.into, LOSS_NUMBERS);
    this.#multiplications += columns * rows;
    const softcap = Math.fround(options.softcap);
    this.#operations.push({ kind: 'loss', ...options, weight: weight.tensor, softcap });
  }

  finish(): Layer {
    const registers = new Map(this.#widths);
    for (const { register } of [...this.#reads, ...this.#leaves, ...this.#inputs]) {
      registers.delete(register);
    }
    return {
      operations: this.#operations,
      weights: this.#weights.used(),
      statistics: this.#statistics,
      registers,
      reads: this.#reads,
      leaves: this.#leaves,
      inputs: this.#inputs,
      multiplications: this.#multiplications,
      ...(this.#positionsMax !== undefined && { positionsMax: this.#positionsMax }),
    };
  }

  #statistic(names: readonly TensorName[]): number {
    const tensors = names.map((name) => this.#weights.find(name));
    const [first] = tensors;
    assert(first !== undefined, 'a statistic belongs to no tensor');
    const [columns = 0, , matrices = 1] = first.shape;
    return (
      this.#statistics.push({ names: tensors.map(({ tensor }) => tensor), matrices, columns }) - 1
    );
  }

  /** A register has one width throughout. */
  #holds(register: Register, width: number): void {
    const held = this.#widths.get(register);
    assert(held === undefined || held === width, `${register} holds ${held}, not ${width}`);
    this.#widths.set(register, width);
  }
}
