/** Updates the keys that list or count layers after some were pruned. llama.cpp refuses a file with the old values. */

import type { KeyValue, MetadataValue } from '../../gguf/metadata.ts';
import type { Model } from '../family.ts';
import { GgufMetadata } from '../gguf-facts.ts';
import { u32 } from '../key-values.ts';
import { mtpLayerNumbers, NOT_PER_LAYER } from './drop-mtp.ts';

const COUNTS_FIRST_LAYERS = /\.(?:leading_dense_block_count|hash_layer_count)$/;
const LAST_LAYER_COUNTS = ['attention.shared_kv_layers', 'nextn_predict_layers'];

/** @param model with all of its layers */
export function renumberKeys(model: Model, pruned: readonly number[]): KeyValue[] {
  if (pruned.length === 0) return [];
  const { architecture, layers } = model.shape;
  // Some lists leave out the MTP layers.
  const lengths = [layers, layers - mtpLayerNumbers(model).length];
  const dropped = new Set(pruned);
  return [...model.general, ...model.parameters]
    .filter(({ key }) => key.startsWith(`${architecture}.`))
    .flatMap((entry) => shortenList(entry, lengths, dropped) ?? lowerCount(entry, dropped) ?? []);
}

/** The same for the keys that count from the last layer. */
export function lowerLastCounts(model: Model, pruned: readonly number[]): KeyValue[] {
  const { architecture, layers } = model.shape;
  const facts = new GgufMetadata(model);
  return LAST_LAYER_COUNTS.flatMap((key) => {
    const count = facts.number(key, 0);
    const lost = new Set(pruned.filter((layer) => layer >= layers - count)).size;
    return count === 0 || lost === 0 ? [] : [u32(`${architecture}.${key}`, count - lost)];
  });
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
