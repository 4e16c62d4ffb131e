/**
 * Runs one chunk through consecutive layers on this machine, and its gradient back.
 *
 *   activations ──▶ forward, which keeps the input of each layer ──▶ activations
 *   gradient of activations, and of the factors ◀── backward ◀── gradient of activations
 *
 * Activations are in one array, register after register as their boundary lists them.
 */

import type { ActivationRegister, Layer, Register } from '../../core/models/forward.ts';
import {
  factorSpan,
  type LayerRange,
  rangeSizes,
  type TunedModel,
} from '../../core/tune/tuned-model.ts';
import type { PlacedWeight, RopeAngles } from '../../ports/index.ts';
import type { LayerNumbers, TunedLayer, TuningKernels } from '../../ports/tuning.ts';
import { assert } from '../../util/assert.ts';
import { Mutex } from '../../util/mutex.ts';

export interface ChunkJob {
  /** Those of these layers. */
  readonly factors: Float32Array;
  readonly activations: Float32Array;
  /** What the layers take from the tokens, layer after layer. */
  readonly inputs: Float32Array;
  /** Aborted when the chunk is done with, which frees what was kept for `backward`. */
  readonly signal: AbortSignal;
  /** Called with the number of layers that have been passed, in either direction. */
  readonly onLayers?: (count: number) => void;
}

export interface Gradients {
  readonly activations: Float32Array;
  readonly factors: Float32Array;
}

export interface ForwardResult {
  readonly activations: Float32Array;
  backward(gradient: Float32Array): Promise<Gradients>;
}

/** Layers on this machine or another. */
export interface TunedLayers extends LayerRange {
  forward(job: ChunkJob): Promise<ForwardResult>;
  close(): void;
}

export interface StackParts {
  readonly model: TunedModel;
  readonly kernels: TuningKernels;
  readonly angles: readonly RopeAngles[];
  /** The pieces of each weight of a layer. */
  readonly locate: (layer: number) => Promise<readonly PlacedWeight['pieces'][]>;
  readonly signal: AbortSignal;
}

type Registers = ReadonlyMap<Register, Float32Array>;

interface StackedLayer {
  readonly index: number;
  readonly layer: Layer;
  readonly prepared: TunedLayer;
}

export class LayerStack implements TunedLayers {
  readonly from: number;
  readonly to: number;
  readonly #model: TunedModel;
  readonly #layers: StackedLayer[] = [];
  /** One chunk at a time, so that the next machine can start with the first. */
  readonly #turns = new Mutex();

  private constructor(model: TunedModel, { from, to }: LayerRange) {
    this.#model = model;
    this.from = from;
    this.to = to;
  }

  static async open(parts: StackParts, range: LayerRange): Promise<LayerStack> {
    const { model, kernels, angles, locate, signal } = parts;
    const stack = new LayerStack(model, range);
    try {
      for (const [at, layer] of model.layers.slice(range.from, range.to).entries()) {
        const index = range.from + at;
        const pieces = await locate(index);
        const placed = layer.weights.map((weight, own) => ({ weight, pieces: pieces[own] ?? [] }));
        const prepared = await kernels.prepareLayer(layer, placed, angles, signal);
        stack.#layers.push({ index, layer, prepared });
      }
      return stack;
    } catch (error) {
      stack.close();
      throw error;
    }
  }

  forward(job: ChunkJob): Promise<ForwardResult> {
    return this.#turns.run(async () => {
      const { positions, boundaries } = this.#model;
      const kept: Registers[] = [];
      let state = this.#split(boundaries[this.from], job.activations);
      for (const stacked of this.#layers) {
        const before = this.#withInputs(state, stacked, job);
        kept.push(before);
        const written = stacked.layer.leaves.map(
          ({ register }) => [register, registerOf(before, register).slice()] as const,
        );
        state = new Map([...before, ...written]);
        const values = { state, factors: this.#factorsOf(stacked, job.factors) };
        await stacked.prepared.forward(positions, values, job.signal);
        job.onLayers?.(1);
      }
      return {
        activations: joinRegisters(boundaries[this.to], state),
        backward: (gradient) => this.#backward(job, kept, gradient),
      };
    });
  }

  /** For the head alone, whose adjoint starts from its own loss and needs no pass before it. */
  differentiateLoss(job: ChunkJob): Promise<Gradients> {
    const [head] = this.#layers;
    assert(head !== undefined && head.index === this.#model.layers.length - 1, 'it is the head');
    const state = this.#split(this.#model.boundaries[this.from], job.activations);
    const nothing = new Float32Array(rangeSizes(this.#model, this).after);
    return this.#backward(job, [this.#withInputs(state, head, job)], nothing);
  }

  close(): void {
    for (const { prepared } of this.#layers.splice(0)) prepared.close();
  }

  #backward(job: ChunkJob, kept: readonly Registers[], after: Float32Array): Promise<Gradients> {
    return this.#turns.run(async () => {
      const { positions, boundaries } = this.#model;
      const factors = new Float32Array(job.factors.length);
      const state = this.#split(boundaries[this.to], after.slice());
      for (const stacked of this.#layers.toReversed()) {
        const { index, layer, prepared } = stacked;
        const before = kept[index - this.from];
        assert(before !== undefined, 'each layer has its input');
        // Several layers may read a register, and each adds to its gradient.
        this.#addMissing(state, [...layer.reads, ...layer.leaves, ...layer.inputs]);
        await prepared.backward(
          positions,
          { state: before, factors: this.#factorsOf(stacked, job.factors) },
          { state, factors: this.#factorsOf(stacked, factors) },
          job.signal,
        );
        for (const { register } of layer.inputs) state.delete(register);
        job.onLayers?.(1);
      }
      return { activations: joinRegisters(boundaries[this.from], state), factors };
    });
  }

  /** All registers that the layer needs, and those that pass it. */
  #withInputs(state: Registers, { index, layer }: StackedLayer, job: ChunkJob): Registers {
    const { inputs: skipped } = rangeSizes(this.#model, { from: this.from, to: index });
    const all = new Map([...state, ...this.#split(layer.inputs, job.inputs.subarray(skipped))]);
    this.#addMissing(all, layer.leaves);
    return all;
  }

  #addMissing(state: Map<Register, Float32Array>, wanted: readonly ActivationRegister[]): void {
    for (const { register, width } of wanted) {
      if (!state.has(register))
        state.set(register, new Float32Array(this.#model.positions * width));
    }
  }

  #split(registers: readonly ActivationRegister[] = [], numbers: Float32Array) {
    const state = new Map<Register, Float32Array>();
    let end = 0;
    for (const { register, width } of registers) {
      const start = end;
      end += this.#model.positions * width;
      state.set(register, numbers.subarray(start, end));
    }
    return state;
  }

  #factorsOf({ index }: StackedLayer, numbers: Float32Array): LayerNumbers['factors'] {
    const first = factorSpan(this.#model, this).start;
    return new Map(
      this.#model.factors[index]?.map(({ weight, start, count }) => [
        weight.tensor,
        numbers.subarray(start - first, start - first + count),
      ]),
    );
  }
}

function registerOf(state: Registers, register: Register): Float32Array {
  const numbers = state.get(register);
  assert(numbers !== undefined, `there are numbers for ${register}`);
  return numbers;
}

function joinRegisters(registers: readonly ActivationRegister[] = [], state: Registers) {
  return joinFloats(registers.map(({ register }) => registerOf(state, register)));
}

export function joinFloats(parts: readonly Float32Array[]): Float32Array {
  const whole = new Float32Array(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}
