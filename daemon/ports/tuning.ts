/** The port for the backward pass, kernels/contract/DET-1.md §19. */

import type { ForwardKernels, PreparedLayer, Register, TensorName } from './index.ts';

/** Numbers for the registers of a layer's `reads`, `leaves` and `inputs`, and for the weights that have factors. */
export interface LayerNumbers {
  readonly state: ReadonlyMap<Register, Float32Array>;
  /** One for each row of a matrix, or for each number of a norm or a router. */
  readonly factors: ReadonlyMap<TensorName, Float32Array>;
}

export interface TunedLayer extends PreparedLayer {
  /** Runs one chunk with these factors, in place on its state. Its weights must count as F32. */
  forward(positions: number, values: LayerNumbers, signal?: AbortSignal): Promise<void>;
  /**
   * Turns the gradients of the state after the layer into those before it, and adds to those of the factors.
   * A layer that ends in `compare` adds the gradient of its KL divergences.
   * @param values as they were before the layer ran; they stay so
   */
  backward(
    positions: number,
    values: LayerNumbers,
    gradients: LayerNumbers,
    signal?: AbortSignal,
  ): Promise<void>;
}

export interface TuningKernels extends ForwardKernels {
  prepareLayer(...wanted: Parameters<ForwardKernels['prepareLayer']>): Promise<TunedLayer>;
}

/** Starts threads of its own at each call; the caller closes it. */
export type OpenTuning = () => TuningKernels;

/** What the machine that was given `quantd tune` needs, beside the tools of any pass. */
export interface TuningTools {
  readonly openTuning: OpenTuning;
}
