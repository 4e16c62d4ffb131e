/**
 * Computes the size and work of each layer, which decide how layers are assigned to machines.
 *
 *   MeasuredModel + bytes of its weights ──▶ layerCosts ──▶ stages.ts
 */

import { GROUP_CHUNKS } from '../calibration/chunks.ts';
import { sumsBytes } from '../importance/statistics.ts';
import type { MeasuredModel } from '../models/forward/measured-model.ts';
import { layerNumber } from '../models/forward/visits.ts';
import type { ActivationRegister, Weight } from '../models/forward.ts';
import type { LayerCost } from './stages.ts';

// BF16 weights travel in 12 bits: kernels/transfer/packed-weights.h.
const PACKED_SHARE = 12 / 16;

/** The size of one chunk's activations at a boundary. */
export function stateBytes(registers: readonly ActivationRegister[], positions: number): number {
  const numbers = registers.reduce((sum, { width }) => sum + width * positions, 0);
  return numbers * Float32Array.BYTES_PER_ELEMENT;
}

/** The numbers in the names of the tensors that the layers at these positions have. */
export function layerNumbers(
  layers: readonly LayerCost[],
  positions: Iterable<number>,
): Set<number> {
  return new Set([...positions].map((at) => layers[at]?.number ?? at));
}

/** Vectors and routers are too small to matter. */
function isPackable({ type, blocks = type, scaling, isKeptF32 }: Weight): boolean {
  return isKeptF32 || (blocks === 'BF16' && scaling === undefined);
}

/** @param sourceBytes of the weights of each layer */
export function layerCosts(model: MeasuredModel, sourceBytes: readonly number[]): LayerCost[] {
  const { layers, boundaries, statistics, positions } = model;
  return layers.map(({ multiplications, inputs, weights }, layer) => ({
    number: layerNumber(layers, layer),
    multiplications,
    sourceBytes: sourceBytes[layer] ?? 0,
    packedShare: weights.every(isPackable) ? PACKED_SHARE : 1,
    travel: {
      state: stateBytes(boundaries[layer] ?? [], 1),
      inputs: stateBytes(inputs, 1),
      sums: sumsBytes(statistics[layer] ?? []) / (GROUP_CHUNKS * positions),
    },
  }));
}
