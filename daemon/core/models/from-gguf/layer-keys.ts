/** Updates the keys that list or count layers after some were pruned. llama.cpp refuses a file with the old values. */

import { FaultError } from '../../../../proto/fault.ts';
import type { KeyValue, MetadataValue } from '../../gguf/metadata.ts';
import { layerOf } from '../categories.ts';
import type { Model } from '../family.ts';
import { GgufMetadata } from '../gguf-facts.ts';
import { ggufModelFaults } from '../gguf-faults.ts';
import { u32 } from '../key-values.ts';
import { mtpLayerNumbers, NOT_PER_LAYER } from './drop-mtp.ts';

const COUNTS_FIRST_LAYERS = /\.(?:leading_dense_block_count|hash_layer_count)$/;

interface RenumberedKeys {
  readonly updated: readonly KeyValue[];
  /** Set if no keys can describe the layers that are left. */
  readonly obstacle?: FaultError;
}

/** @param model with all of its layers */
export function renumberKeys(model: Model, pruned: readonly number[]): RenumberedKeys {
  if (pruned.length === 0) return { updated: [] };
  const { architecture, layers } = model.shape;
  // Some lists leave out the MTP layers.
  const lengths = [layers, layers - mtpLayerNumbers(model).length];
  const dropped = new Set(pruned);
  const updated = [...model.general, ...model.parameters]
    .filter(({ key }) => key.startsWith(`${architecture}.`))
    .flatMap((entry) => shortenList(entry, lengths, dropped) ?? lowerCount(entry, dropped) ?? []);
  const why = findObstacle(model, dropped);
  if (why === undefined) return { updated };
  const what = 'llama.cpp could not run the model without these layers';
  const hint = 'prune other layers, or choose a smaller type instead';
  return {
    updated,
    obstacle: new FaultError({ ...ggufModelFaults.badLayer, what, hint }, { why }),
  };
}

function shortenList(
  { key, value }: KeyValue,
  lengths: readonly number[],
  dropped: ReadonlySet<number>,
): KeyValue | undefined {
  if (value.type !== 'array' || NOT_PER_LAYER.test(key)) return undefined;
  // This list goes on for an MTP layer that the file does not have.
  if (!lengths.includes(value.value.length) && !key.endsWith('.compress_ratios')) return undefined;
  const kept = [...value.value].filter((_, layer) => !dropped.has(layer));
  return { key, value: { ...value, value: kept } as MetadataValue };
}

function lowerCount({ key, value }: KeyValue, dropped: ReadonlySet<number>): KeyValue | undefined {
  if (!COUNTS_FIRST_LAYERS.test(key)) return undefined;
  const count = Number(value.value);
  const lost = [...dropped].filter((layer) => layer < count).length;
  return lost === 0 ? undefined : u32(key, count - lost);
}

function findObstacle(model: Model, dropped: ReadonlySet<number>): string | undefined {
  const facts = new GgufMetadata(model);
  const listOf = (key: string) => (facts.isList(key) ? facts.list(key) : []);
  if (model.shape.visits !== undefined) return 'all its layers run in blocks of a fixed length';
  if (facts.has('per_layer_model_proj.weight')) return 'its embedding has columns for every layer';
  const first = Math.min(...dropped);
  const ofNgrams = listOf('ple.layers').findLast((layer) => Number(layer) >= first);
  if (ofNgrams !== undefined)
    return `layer ${ofNgrams} reads the n-gram table, and must keep its number`;
  const hasIndexer = listOf('attention.indexer.types').find((_, layer) => !dropped.has(layer));
  if (hasIndexer === false) return 'the first layer would have no indexer';
  // Only layers without a window read these factors, and llama.cpp refuses a tensor that is left over.
  const sliding = facts.has('rope_freqs.weight') ? listOf('attention.sliding_window_pattern') : [];
  const kinds = classifyLayers(model, sliding);
  const left = new Set([...kinds].flatMap(([layer, kind]) => (dropped.has(layer) ? [] : kind)));
  const lost = [...kinds.values()].find((kind) => !left.has(kind));
  return lost && `no ${lost} layer would be left`;
}

function classifyLayers(model: Model, sliding: readonly unknown[]): Map<number, string> {
  const layersWith = (pattern: RegExp): number[] =>
    model.tensors.flatMap(({ name }) => (pattern.test(name) ? (layerOf(name) ?? []) : []));
  const kinds = new Map<number, string>();
  for (const layer of layersWith(/\.attn_output\./))
    kinds.set(layer, sliding[layer] ? 'sliding-window' : 'full-attention');
  for (const layer of layersWith(/\.(?:ssm_|shortconv\.)/)) kinds.set(layer, 'recurrent');
  for (const layer of mtpLayerNumbers(model)) kinds.delete(layer);
  return kinds;
}
