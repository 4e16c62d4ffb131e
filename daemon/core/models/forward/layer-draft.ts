/** Tracks the registers, weights and statistics of a layer while layer-writer.ts adds its operations. */

import { assert } from '../../../util/assert.ts';
import type {
  ActivationRegister,
  Layer,
  Operation,
  Register,
  Statistic,
  TensorName,
  Weight,
} from '../forward.ts';
import { LayerWeights } from './layer-weights.ts';

export class LayerDraft {
  protected readonly weights: LayerWeights;
  protected readonly operations: Operation[] = [];
  protected readonly statistics: Statistic[] = [];
  protected readonly widths = new Map<Register, number>();
  readonly #reads: ActivationRegister[] = [];
  readonly #leaves: ActivationRegister[] = [];
  readonly #inputs: ActivationRegister[] = [];
  protected multiplications = 0;
  #positionsMax: number | undefined;

  /** @param prefix is prepended to every tensor name that a method is given, such as `blk.3.` */
  constructor(weights: ReadonlyMap<TensorName, Weight>, prefix: string) {
    this.weights = new LayerWeights(weights, prefix, () => this.operations.length);
  }

  /** Whether the model has such a tensor. */
  has(name: TensorName): boolean {
    return this.weights.has(name);
  }

  /** A tensor whose rows are looked up, so that the layer does not load it. */
  table(name: TensorName): Weight {
    return this.weights.find(name);
  }

  /** Numbers per token. */
  width(register: Register): number {
    const width = this.widths.get(register);
    assert(width !== undefined, `nothing has been put into ${register}`);
    return width;
  }

  /** A register that the layers before this one have left. */
  read(register: Register, width: number): void {
    this.#reads.push({ register, width });
    this.widths.set(register, width);
  }

  /** A register that comes from the tokens alone. */
  input(register: Register, width: number): void {
    this.#inputs.push({ register, width });
    this.widths.set(register, width);
  }

  /** Says that layers after this one read the register, as it is at the end. */
  leave(register: Register): void {
    this.#leaves.push({ register, width: this.width(register) });
  }

  /** Says that the layer leaves out an indexer, which selects every key of a chunk up to this length. */
  limitPositions(positions: number): void {
    this.#positionsMax = positions;
  }

  /** Says that `from` is about to be multiplied by a matrix. Matrices with the same input share a statistic. */
  collect(from: Register, matrix: TensorName): void {
    const at = this.measure(from, matrix);
    this.weights.add(this.weights.find(this.weights.holder(matrix)), at);
  }

  /**
   * As `collect`, for a matrix that only llama.cpp multiplies: the layer does not load it.
   * @returns the index of the operation that collects
   */
  measure(from: Register, matrix: TensorName): number {
    const name = this.weights.holder(matrix);
    const weight = this.weights.find(name);
    assert(this.width(from) === weight.shape[0], `${weight.tensor} does not fit ${from}`);
    const at = this.operations.findLastIndex((each) =>
      each.kind === 'collect' ? each.from === from : 'into' in each && each.into === from,
    );
    const last = this.operations[at];
    const index = last?.kind === 'collect' ? last.statistic : -1;
    const shared = this.statistics[index];
    // A router, which stays in F32, has a statistic of its own.
    const isRouter = (tensor: TensorName) => this.weights.isKeptF32(tensor);
    if (shared === undefined || [weight.tensor, ...shared.names].some(isRouter)) {
      return (
        this.operations.push({ kind: 'collect', from, statistic: this.addStatistic([name]) }) - 1
      );
    }
    this.statistics[index] = { ...shared, names: [...new Set([...shared.names, weight.tensor])] };
    return at;
  }

  finish(): Layer {
    const registers = new Map(this.widths);
    for (const { register } of [...this.#reads, ...this.#leaves, ...this.#inputs]) {
      registers.delete(register);
    }
    return {
      operations: this.operations,
      weights: this.weights.used(),
      statistics: this.statistics,
      registers,
      reads: this.#reads,
      leaves: this.#leaves,
      inputs: this.#inputs,
      multiplications: this.multiplications,
      ...(this.#positionsMax !== undefined && { positionsMax: this.#positionsMax }),
    };
  }

  protected addStatistic(names: readonly TensorName[]): number {
    const tensors = names.map((name) => this.weights.find(name));
    const [first] = tensors;
    assert(first !== undefined, 'a statistic belongs to no tensor');
    const [columns = 0, , matrices = 1] = first.shape;
    return (
      this.statistics.push({ names: tensors.map(({ tensor }) => tensor), matrices, columns }) - 1
    );
  }

  /** A register has one width throughout. */
  protected hold(register: Register, width: number): void {
    const held = this.widths.get(register);
    assert(held === undefined || held === width, `${register} holds ${held}, not ${width}`);
    this.widths.set(register, width);
  }
}
