/** Computes what a card has done during one run. */

import type { GpuShare, GpuWork } from '../../../proto/events/gpu-work.ts';

/** Undefined if the card has done nothing in between. Runs at the same time count each other's work. */
export function workBetween(
  before: GpuWork | undefined,
  after: GpuWork | undefined,
): GpuWork | undefined {
  if (after === undefined) return undefined;
  const layers = subtract(after.layers, before?.layers);
  const weights = subtract(after.weights, before?.weights);
  return layers.gpu + weights.gpu > 0 ? { name: after.name, layers, weights } : undefined;
}

function subtract(after: GpuShare, before: GpuShare = { gpu: 0, cpu: 0, checked: 0 }): GpuShare {
  return {
    gpu: after.gpu - before.gpu,
    cpu: after.cpu - before.cpu,
    checked: after.checked - before.checked,
  };
}
