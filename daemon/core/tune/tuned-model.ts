/**
 * Lists the factors of a model. All of them are in one array, layer after layer.
 *
 *   the pass that compares a file with its source ──▶ tunedModel ──▶ layers, each with its factors
 */

import { FaultError } from '../../../proto/fault.ts';
import type { Model } from '../models/family.ts';
import type { MeasuredModel } from '../models/forward/measured-model.ts';
import type { ActivationRegister, Layer, Operation, Weight } from '../models/forward.ts';
import { tuneFaults } from './faults.ts';
import { holdsFactor } from './fold.ts';

/** Every operation of these has an adjoint, and a test compares it with finite differences. */
export const TUNED_ARCHITECTURES: readonly string[] = [
  ...['gemma3', 'gemma4', 'granite', 'granitemoe', 'llama', 'mistral3', 'phi3', 'smollm3'],
  ...['qwen2', 'qwen2vl', 'qwen3', 'qwen3moe', 'qwen3next', 'qwen3vl', 'qwen3vlmoe'],
  ...['qwen35', 'qwen35moe'],
];

/** @throws FaultError QD-5321 */
export function checkTunable(file: string, { shape: { architecture } }: Model): void {
  if (TUNED_ARCHITECTURES.includes(architecture)) return;
  throw new FaultError(tuneFaults.otherFamily, {
    file,
    why: `its architecture is ${architecture}`,
  });
}

/** The factors of one weight. */
export interface FactorRange {
  readonly weight: Weight;
  readonly start: number;
  readonly count: number;
}

export interface TunedModel {
  readonly positions: number;
  /** The head is the last. */
  readonly layers: readonly Layer[];
  /** The activations before each layer, and the comparison that the head leaves. */
  readonly boundaries: readonly (readonly ActivationRegister[])[];
  /** By layer. */
  readonly factors: readonly (readonly FactorRange[])[];
  readonly factorCount: number;
}

/** The layers [from, to). */
export interface LayerRange {
  readonly from: number;
  readonly to: number;
}

export function tunedModel({ layers, boundaries, positions }: MeasuredModel): TunedModel {
  let factorCount = 0;
  const factors = layers.map(({ weights, operations }) =>
    weights.flatMap((weight): FactorRange[] => {
      const count = countFactors(weight, operations);
      factorCount += count;
      return count === 0 ? [] : [{ weight, start: factorCount - count, count }];
    }),
  );
  return {
    positions,
    layers: layers.map((layer) => ({ ...layer, weights: layer.weights.map(inF32) })),
    boundaries: [...layers.map((_, at) => boundaries[at] ?? []), layers.at(-1)?.leaves ?? []],
    factors,
    factorCount,
  };
}

/** Gradients tolerate the noise of I8, which is twice as fast as I16. The head stays in I16, like the score. */
export function forTraining(model: TunedModel): TunedModel {
  const body = model.layers.slice(0, -1).map((layer): Layer => ({ ...layer, precision: 'I8' }));
  return { ...model, layers: [...body, ...model.layers.slice(-1)] };
}

function inF32(weight: Weight): Weight {
  if (weight.type === 'F32') return weight;
  return { ...weight, type: 'F32', blocks: weight.blocks ?? weight.type };
}

/** Embeddings and the output matrix have none, since no such operation names them. */
function countFactors(weight: Weight, operations: readonly Operation[]): number {
  const { tensor, isKeptF32, blocks = weight.type, joinedBlocks = blocks } = weight;
  const [columns = 1, rows = 1, matrices = 1] = weight.shape;
  const user = operations.find((operation) =>
    operation.kind === 'experts'
      ? operation.gateUp === tensor || operation.down === tensor
      : (operation.kind === 'norm' || operation.kind === 'product') && operation.weight === tensor,
  );
  if (user === undefined || !holdsFactor(blocks) || !holdsFactor(joinedBlocks)) return 0;
  const isFloat = blocks === 'F32' || blocks === 'F16';
  if (user.kind === 'norm') return isFloat ? columns : 0;
  const isRouter = user.kind === 'product' && isKeptF32 && isFloat;
  return isRouter ? columns * rows : rows * matrices;
}

/** The place of some layers' factors among all. */
export function factorSpan({ factors }: TunedModel, { from, to }: LayerRange) {
  const before = (layer: number): number =>
    factors
      .slice(0, layer)
      .flat()
      .reduce((sum, { count }) => sum + count, 0);
  return { start: before(from), end: before(to) };
}

/** How many numbers one chunk has as it passes these layers. */
export function rangeSizes(model: TunedModel, range: LayerRange) {
  const { positions, layers, boundaries } = model;
  const count = (registers: readonly ActivationRegister[] = []): number =>
    registers.reduce((sum, { width }) => sum + positions * width, 0);
  const { start, end } = factorSpan(model, range);
  return {
    factors: end - start,
    before: count(boundaries[range.from]),
    inputs: count(layers.slice(range.from, range.to).flatMap(({ inputs }) => inputs)),
    after: count(boundaries[range.to]),
  };
}
