/**
 * Keeps a mix nearly as fast on a CPU as the ordinary type of its size.
 *
 *   forward pass + the time of a weight in each type ──▶ time of a token ──▶ the least price of time that meets a limit
 */

import { BANDWIDTH, type CardShares } from '../advice/offload.ts';
import { type BlockTypeName, blockTypes, rowBytes } from '../gguf/block-types.ts';
import { categoryOf, isOfExperts, outputTensor, tokenEmbedding } from '../models/categories.ts';
import type { Model, ModelTensor } from '../models/family.ts';
import type { Forward } from '../models/forward.ts';
import { GgufMetadata } from '../models/gguf-facts.ts';
import { elementsOf } from '../models/metadata/size-label.ts';
import { allocate, type Choice } from './allocate.ts';

/**
 * Picoseconds for a weight when llama.cpp generates on one thread, by scripts/bench/bench-types.mjs: the mean of
 * AVX2 and AVX-512 in libllama v0.9.0 on an AMD EPYC. The table is fixed, so that every machine finds the same mix.
 */
export const PICOSECONDS = {
  IQ2_XXS: 63,
  IQ2_XS: 68,
  IQ2_S: 59,
  Q2_K: 25,
  IQ3_XXS: 85,
  IQ3_S: 103,
  Q3_K: 37,
  IQ4_XS: 40,
  IQ4_NL: 30,
  Q4_0: 30,
  Q4_K: 29,
  Q4_1: 47,
  Q5_0: 54,
  Q5_K: 42,
  Q5_1: 55,
  Q6_K: 39,
  Q8_0: 50,
} as const;

/** The promise is 10 %; the rest is for processors that differ from the table. */
export const SLOWDOWN_MAX = 1.08;
// Where the limit is out of reach, 1 % of the time is worth no more than this many % of the divergence.
const PRICE_MAX = 16;
const HALVINGS = 10;

/** The time of one weight. Types that no search chooses count by their bytes. */
export function timeOf(type: BlockTypeName): number {
  const known: Partial<Record<BlockTypeName, number>> = PICOSECONDS;
  return known[type] ?? (PICOSECONDS.Q8_0 * bytesOf(type)) / bytesOf('Q8_0');
}

/** The time of one weight where it lies. A card is limited by its bandwidth, as a CPU is with Q4_K. */
export function placedTime(
  tensor: string,
  type: BlockTypeName,
  shares: CardShares | undefined,
): number {
  if (shares === undefined) return timeOf(type);
  const share = isOfExperts(tensor) ? shares.experts : shares.dense;
  const fromRam = (PICOSECONDS.Q4_K * bytesOf(type)) / bytesOf('Q4_K');
  return share * fromRam * (BANDWIDTH.ram / BANDWIDTH.vram) + (1 - share) * timeOf(type);
}

function bytesOf(type: BlockTypeName): number {
  return rowBytes(type, blockTypes.Q4_K.blockElements);
}

/** By tensor, the weights that one token is multiplied by: few of experts, and none of a table that is only looked up. */
export function activeWeights(model: Model, { layers, head }: Forward): Map<string, number> {
  const sizes = new Map(model.tensors.map(({ name, shape }) => [name, elementsOf(shape)]));
  const active = new Map<string, number>();
  for (const { weights, operations } of [...layers, head]) {
    const mixtures = operations.filter((operation) => operation.kind === 'experts');
    for (const { tensor, joined, shape } of weights) {
      const mixture = mixtures.find(({ gateUp, down }) => tensor === gateUp || tensor === down);
      const share = mixture === undefined ? 1 : mixture.used / (shape[2] ?? 1);
      for (const name of joined === undefined ? [tensor] : [tensor, joined]) {
        active.set(name, share * (sizes.get(name) ?? 0));
      }
    }
  }
  return active;
}

/** The same from the names and the metadata alone. */
export function estimateActiveWeights(model: Model): Map<string, number> {
  const isTied = model.tensors.every(({ name }) => name !== outputTensor);
  const used = new GgufMetadata(model).number('expert_used_count', Infinity);
  const shareOf = ({ name, shape }: ModelTensor): number => {
    if (categoryOf(name) === 'embedding') return isTied && name === tokenEmbedding ? 1 : 0;
    return isOfExperts(name) ? Math.min(1, used / (shape[2] ?? 1)) : 1;
  };
  return new Map(model.tensors.map((one) => [one.name, shareOf(one) * elementsOf(one.shape)]));
}

export interface TimedChoice extends Choice {
  readonly time: number;
}

/** As `allocate`, with the least penalty on time that keeps the sum of the times within `timeMax`. */
export function allocateWithin(
  timeMax: number,
  items: readonly (readonly TimedChoice[])[],
  budget: number,
  slack: number,
): number[] {
  const sumOf = (chosen: readonly number[], key: 'cost' | 'time'): number =>
    chosen.reduce((sum, choice, item) => sum + (items[item]?.[choice]?.[key] ?? 0), 0);
  const free = allocate(items, budget, slack);
  if (sumOf(free, 'time') <= timeMax) return free;
  const unit = sumOf(free, 'cost') / sumOf(free, 'time');
  const at = (price: number): number[] => {
    const priced = items.map((choices) =>
      choices.map(({ bytes, cost, time }) => ({ bytes, cost, penalty: price * unit * time })),
    );
    return allocate(priced, budget, slack);
  };
  let [low, high] = [0, PRICE_MAX];
  let best = at(high);
  if (sumOf(best, 'time') > timeMax) return best;
  for (let step = 0; step < HALVINGS; step++) {
    const middle = (low + high) / 2;
    const chosen = at(middle);
    if (sumOf(chosen, 'time') > timeMax) low = middle;
    else {
      high = middle;
      if (sumOf(chosen, 'cost') < sumOf(best, 'cost')) best = chosen;
    }
  }
  return best;
}
