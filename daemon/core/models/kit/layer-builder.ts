/**
 * What a family writes a layer with: each call declares the tensors that it needs, and adds its operations.
 *
 *   a family's `layer` ──▶ LayerBuilder ──▶ Expected[] (tensor-table.ts), and a Layer (layer-writer.ts)
 *
 * `layer` runs twice. The first run has no weights and yields the tensors to look for. The second has those that
 * were found, in their types and with the optional ones, and yields the operations.
 */

import { assert } from '../../../util/assert.ts';
import type { ModelTensor } from '../family.ts';
import { LayerWriter } from '../forward/layer-writer.ts';
import type { InputStage, Register, RopeTable, TensorName, Weight } from '../forward.ts';
import { withForm } from '../stored-form.ts';
import { type Expected, ggufShape, type SourceShape } from '../tensor-table.ts';

export const HIDDEN: Register = 'hidden';
/** The normalized hidden state, the input of the matmuls that follow. */
export const NORMED: Register = 'normed';
/** What is added to the hidden state. */
export const BRANCH: Register = 'branch';

export interface TensorOptions
  extends Partial<
    Pick<
      Expected,
      | 'keepF32'
      | 'isInteger'
      | 'optional'
      | 'perExpert'
      | 'joined'
      | 'beside'
      | 'headRows'
      | 'convert'
    >
  > {
  /** The shape in the checkpoint, if `convert` changes it. */
  readonly sourceShape?: SourceShape;
}

/** Whether a matmul has a bias: always, if the checkpoint has one, or never. */
export type Bias = boolean | 'optional';

interface LinearOptions extends TensorOptions {
  readonly into: Register;
  readonly rows: number;
  readonly bias?: Bias;
}

interface NormOptions {
  readonly from?: Register;
  readonly into?: Register;
  /** Of each run that is normalized on its own, such as a head; the whole register by default. */
  readonly width?: number;
  /** In place of the model's. */
  readonly epsilon?: number;
}

/** What the layers of a model share during one run. */
export interface Build {
  readonly isGguf: boolean;
  readonly epsilon: number;
  readonly hasZeroCenteredNorms: boolean;
  readonly weights: Map<TensorName, Weight>;
  /** In the first run only. */
  readonly expected?: Expected[];
  readonly tables: RopeTable[];
}

/** The prefixes of a layer's tensors in the checkpoint and in the GGUF. */
export interface Prefixes {
  readonly source: string;
  readonly name: string;
}

export class LayerBuilder {
  /** For operations that have no method here. They name tensors as `tensor` returns them. */
  readonly ops: LayerWriter;
  readonly isGguf: boolean;
  readonly epsilon: number;
  readonly lookups: InputStage['lookups'][number][] = [];
  /** Set by an input stage that leaves an input for each layer. */
  slices: InputStage['slices'];
  readonly #build: Build;
  readonly #prefixes: Prefixes;

  constructor(build: Build, prefixes: Prefixes = { source: '', name: '' }) {
    this.ops = new LayerWriter(build.weights, prefixes.name);
    this.isGguf = build.isGguf;
    this.epsilon = build.epsilon;
    this.#build = build;
    this.#prefixes = prefixes;
  }

  /**
   * Declares a tensor. Those with one dimension stay in F32.
   * @param source undefined if the conversion of another tensor yields this one too
   * @param shape in the GGUF, slowest dimension first
   */
  tensor(
    source: string | undefined,
    name: TensorName,
    shape: SourceShape,
    options: TensorOptions = {},
  ): TensorName {
    const { expected, weights } = this.#build;
    if (expected === undefined) return name;
    const { keepF32 = shape.length === 1, optional = false, joined } = options;
    const tensor = `${this.#prefixes.name}${name}`;
    weights.set(tensor, { tensor, type: 'F32', isKeptF32: keepF32, shape: ggufShape(shape) });
    const common = { name: tensor, keepF32, optional };
    const inLayer = (each: string): string => `${this.#prefixes.source}${each}`;
    if (this.isGguf) {
      expected.push({ ...common, source: tensor, shape: ggufShape(shape).reverse() });
    } else if (source !== undefined) {
      expected.push({
        ...common,
        source: inLayer(source),
        shape: options.sourceShape ?? shape,
        perExpert: options.perExpert?.map(inLayer),
        joined: joined && { ...joined, source: inLayer(joined.source) },
        beside: options.beside && inLayer(options.beside),
        isInteger: options.isInteger,
        headRows: options.headRows,
        convert: options.convert,
      });
    }
    return name;
  }

  /** Declares the weight of an RMS norm. Here and below, names are without `.weight`. */
  normWeight(source: string, name: string, width: number, optional = false): TensorName {
    const convert: TensorOptions['convert'] = this.#build.hasZeroCenteredNorms
      ? (tensor) => withForm(tensor, { change: 'plus-one' })
      : undefined;
    return this.tensor(`${source}.weight`, `${name}.weight`, [width], { convert, optional });
  }

  /** RMS norm of the hidden state, or in place of `from`. */
  norm(source: string, name: string, options: NormOptions = {}): Register {
    const { from = HIDDEN, into = from === HIDDEN ? NORMED : from } = options;
    const width = options.width ?? this.ops.width(from);
    const weight = this.normWeight(source, name, width);
    this.ops.norm(into, from, { width, weight, epsilon: options.epsilon ?? this.epsilon });
    return into;
  }

  /** Declares the taps of a convolution, which a checkpoint has as (channels, 1, taps). */
  kernel(
    source: string,
    name: string,
    channels: number,
    taps: number,
    convert = (tensor: ModelTensor) => tensor,
  ): TensorName {
    return this.tensor(`${source}.weight`, `${name}.weight`, [channels, taps], {
      keepF32: true,
      sourceShape: [channels, 1, taps],
      convert: (tensor) => convert({ ...tensor, shape: [taps, channels] }),
    });
  }

  /** A matmul with its bias. Its input is collected for the importance matrix. @param source as in `tensor` */
  linear(
    from: Register,
    source: string | undefined,
    name: string,
    options: LinearOptions,
  ): Register {
    const { into, rows, bias = false, headRows } = options;
    const shape = [rows, this.ops.width(from)];
    const weight = this.tensor(source && `${source}.weight`, `${name}.weight`, shape, options);
    this.ops.collect(from, weight);
    this.ops.matmul(into, from, weight);
    if (bias === false) return into;
    const optional = bias === 'optional';
    const added = this.tensor(`${source}.bias`, `${name}.bias`, [rows], { optional, headRows });
    // A GGUF with a fused matmul has a fused bias, which `matmul` has added.
    if (this.ops.has(added)) this.ops.bias(into, added);
    return into;
  }

  /** The number of a table of angles. Equal tables get the same number, in the order of the first call. */
  table(table: RopeTable): number {
    const { tables } = this.#build;
    const fields = ['width', 'base', 'factors', 'magnitude', 'growth'] as const;
    const known = tables.findIndex((each) => fields.every((name) => each[name] === table[name]));
    return known >= 0 ? known : tables.push(table) - 1;
  }

  /** Adds a branch to the hidden state. */
  residual(branch: Register, factor = 1): void {
    if (factor !== 1) this.ops.scale(branch, factor);
    this.ops.add(HIDDEN, HIDDEN, branch);
  }

  /** Before the first layer: each token's row of a table, times `factor`. */
  lookup(into: Register, table: TensorName, factor: number): void {
    const weight = this.#build.weights.get(table);
    assert(weight !== undefined, `the model has no ${table}`);
    this.ops.read(into, weight.shape[0] ?? 0);
    this.lookups.push({ into, table: weight, factor: Math.fround(factor) });
  }
}
