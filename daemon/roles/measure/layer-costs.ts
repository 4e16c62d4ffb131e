/**
 * Computes the size and work of each layer, which decide how layers are assigned to machines.
 *
 *   MeasuredModel + bytes of its weights ──▶ layerCosts ──▶ core/schedule/stages.ts
 */

import { GROUP_CHUNKS } from '../../core/calibration/chunks.ts';
import { sumsBytes } from '../../core/importance/statistics.ts';
import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import type { LayerCost } from '../../core/schedule/stages.ts';
import { stateBytes } from './stage-io.ts';

/** @param sourceBytes of the weights of each layer */
export function layerCosts(model: MeasuredModel, sourceBytes: readonly number[]): LayerCost[] {
  const { layers, boundaries, statistics, positions } = model;
  return layers.map(({ multiplications, inputs }, layer) => ({
    multiplications,
    sourceBytes: sourceBytes[layer] ?? 0,
    travel: {
      state: stateBytes(boundaries[layer] ?? [], 1),
      inputs: stateBytes(inputs, 1),
      sums: sumsBytes(statistics[layer] ?? []) / (GROUP_CHUNKS * positions),
    },
  }));
}
