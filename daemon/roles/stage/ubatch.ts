/** Holds the activations of a micro-batch, and hands the kernels views of them. */

import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import type { ActivationRegister, Layer, Register } from '../../core/models/forward.ts';
import { roundedOf } from '../../core/score/passes.ts';
import type { LayerJob } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { borrowBuffer, returnBuffer } from '../../util/buffer-pool.ts';
import { inputName } from './stage-io.ts';

export class Ubatch {
  readonly chunks: readonly number[];
  nextLayer: number;
  readonly #model: MeasuredModel;
  /** The numbers of each register: (chunks × positions × width). Each is written before it is read. */
  readonly #state = new Map<Register, Float32Array>();
  readonly #loans: Uint8Array[] = [];

  constructor(
    model: MeasuredModel,
    registers: readonly ActivationRegister[],
    chunks: readonly number[],
    firstLayer: number,
  ) {
    this.#model = model;
    this.chunks = chunks;
    this.nextLayer = firstLayer;
    for (const { register, width } of registers) {
      const count = chunks.length * model.positions * width;
      const loan = borrowBuffer(count * Float32Array.BYTES_PER_ELEMENT);
      this.#loans.push(loan);
      this.#state.set(register, new Float32Array(loan.buffer, 0, count));
    }
  }

  /** The numbers of `count` chunks from the index `at` in this micro-batch, register by register. */
  views(registers: readonly ActivationRegister[], at: number, count = 1): Float32Array[] {
    return registers.map((register) => this.#view(register, at, count));
  }

  /** The registers of a boundary, for each chunk. */
  readonly statesAt = (boundary: number): Float32Array[][] =>
    this.chunks.map((_, at) => this.views(this.#model.boundaries[boundary] ?? [], at));

  /** Takes `chunks` chunks from the index `at` through the layer with this index. */
  job(layer: Layer, index: number, at: number, chunks: number): Omit<LayerJob, 'scratch'> {
    const state = new Map<Register, Float32Array>();
    for (const register of [...layer.reads, ...layer.leaves])
      state.set(register.register, this.#view(register, at, chunks));
    for (const { register, width } of layer.inputs)
      state.set(register, this.#view({ register: inputName(index, register), width }, at, chunks));
    const rounded = roundedOf(this.#model, this.chunks[at] ?? 0, layer.weights);
    return { chunks, positions: this.#model.positions, state, rounded };
  }

  /** Frees its buffers for another micro-batch. */
  release(): void {
    for (const loan of this.#loans) returnBuffer(loan);
  }

  #view({ register, width }: ActivationRegister, at: number, count: number): Float32Array {
    const whole = this.#state.get(register);
    assert(whole !== undefined, `the micro-batch has a register ${register}`);
    const numbers = this.#model.positions * width;
    return whole.subarray(at * numbers, (at + count) * numbers);
  }
}
