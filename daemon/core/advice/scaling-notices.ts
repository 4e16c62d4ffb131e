/** Notices about what no longer fits a model after its channels have been scaled. */

import { SCALED_KEY } from '../importance/channel-scales.ts';
import type { Model } from '../models/family.ts';

/** @param scaled the names of the outputs whose channels are scaled */
export function adapterNotices(scaled: readonly string[]): string[] {
  if (scaled.length === 0) return [];
  const names = [...new Set(scaled)].join(', ');
  return [
    `LoRA adapters of the original model do not fit ${names}, so merge them first, or make a type that ends in -MR`,
  ];
}

/** For a run with `--imatrix`. A matrix does not record which file it was computed from. */
export function givenMatrixNotices({ general }: Pick<Model, 'general'>): string[] {
  const isScaled = general.some(({ key }) => key === SCALED_KEY);
  if (!isScaled) return [];
  return [
    "SOURCE has scaled channels, so the original model's imatrix does not fit it: quantize the original instead, unless --imatrix was computed from this file",
  ];
}
