/**
 * The sensitivities of a model that quantd cannot run, by kind of tensor and depth.
 *
 *   tensors ──▶ estimateSensitivities ──▶ choose-mix.ts, in place of the probes
 *
 * The table is fixed, so that every machine finds the same mix. docs/internals/settings.md says how it was fitted.
 */

import { type Category, layerOf, outputTensor, tokenEmbedding } from '../models/categories.ts';
import type { Model } from '../models/family.ts';
import { bandOf, categoryInProbe } from './probes.ts';

export interface Sensitivity {
  /** The KL divergence that a unit of the tensor's error adds. */
  readonly slope: number;
  /** The tensors that share it, for people. */
  readonly label: string;
}

/** For the first, the middle and the last band of layers: the slope of one matrix, times the number of layers. */
type ByBand = readonly [number, number, number];

const IN_LAYERS = {
  'queries and keys': [1.3, 0.88, 1],
  values: [3.5, 2, 1.9],
  'output of attention': [3, 1.4, 1.5],
  'gate and up': [2.7, 1.9, 2.6],
  down: [3.4, 1.7, 3.4],
} as const satisfies Record<string, ByBand>;
// The divergence that each adds in Q4_0. Their relative errors depend too much on whether the imatrix has an entry.
const EMBEDDINGS = 0.005;
const OUTPUT = 0.044;

type Kind = keyof typeof IN_LAYERS;

/** A joined tensor counts as all its parts. Experts count as the feed-forward block that they replace. */
const PARTS: Partial<Record<Category, readonly Kind[]>> = {
  query: ['queries and keys'],
  key: ['queries and keys'],
  value: ['values'],
  qkv: ['values', 'queries and keys', 'queries and keys'],
  'attention-output': ['output of attention'],
  gate: ['gate and up'],
  up: ['gate and up'],
  down: ['down'],
};
const BAND_NAMES = ['first', 'middle', 'last'];

/** Undefined for a kind that the table lacks. */
function partsOf(name: string): readonly Kind[] | undefined {
  if (name.includes('.ffn_gate_up')) return ['gate and up', 'gate and up'];
  // Categories also match longer names, such as router and low-rank tensor names.
  const isUsual =
    !name.includes('.ffn_') || /\.ffn_(?:gate|up|down)(?:_(?:ch|sh)?exps?)?\./.test(name);
  return isUsual ? PARTS[categoryInProbe(name)] : undefined;
}

/** Whether the table has a row for this tensor. */
export function isKnownKind(name: string): boolean {
  if (layerOf(name) !== undefined) return partsOf(name) !== undefined;
  return name === outputTensor || name === tokenEmbedding;
}

/** @param probeErrors the error of each tensor in Q4_0, for all whose types are to be chosen */
export function estimateSensitivities(
  probeErrors: ReadonlyMap<string, number>,
  { tensors }: Pick<Model, 'tensors'>,
): Map<string, Sensitivity> {
  const names = [...probeErrors.keys()];
  const layers = names.reduce((most, name) => Math.max(most, (layerOf(name) ?? 0) + 1), 1);
  const isTied = tensors.every(({ name }) => name !== outputTensor);
  const sensitivityOf = (name: string): Sensitivity => {
    const layer = layerOf(name);
    if (layer === undefined) {
      const divergence = name === outputTensor ? OUTPUT : EMBEDDINGS + (isTied ? OUTPUT : 0);
      const error = probeErrors.get(name) ?? 0;
      return { slope: error > 0 ? divergence / error : 0, label: name.replace(/\.weight$/, '') };
    }
    const band = bandOf(layer, layers);
    const parts = partsOf(name);
    // An unknown kind counts as the most sensitive one.
    const total =
      parts?.reduce((sum, kind) => sum + IN_LAYERS[kind][band], 0) ??
      Math.max(...Object.values(IN_LAYERS).map((row) => row[band]));
    const label = `${parts?.[0] ?? 'unknown kind'}, ${BAND_NAMES[band]} layers`;
    return { slope: total / layers, label };
  };
  return new Map(names.map((name) => [name, sensitivityOf(name)]));
}
