/**
 * Removes the MTP layers from a model, whether it comes from a checkpoint or a GGUF.
 *
 *   Model ──▶ dropMtp ──▶ the Model of a checkpoint that never had them
 *
 * They are the last `nextn_predict_layers` of `block_count`. If that key stayed, llama.cpp would skip the last
 * real layer in their place.
 */

import type { KeyValue, MetadataValue } from '../../gguf/metadata.ts';
import { layerOf } from '../categories.ts';
import type { Model } from '../family.ts';
import { GgufMetadata } from '../gguf-facts.ts';
import { str, u32 } from '../key-values.ts';
import { sizeLabel } from '../metadata/size-label.ts';

const COUNT_KEY = 'nextn_predict_layers';

/** The numbers of the layers that have the tensors of an MTP layer. */
export function mtpLayerNumbers({ tensors }: Pick<Model, 'tensors'>): number[] {
  const names = tensors.map(({ name }) => name).filter((name) => name.includes('.nextn.'));
  return [...new Set(names.flatMap((name) => layerOf(name) ?? []))];
}

/** Undefined if the model has no MTP layer, or is only a draft head. */
export function dropMtp(model: Model): Model | undefined {
  const { shape } = model;
  const stated = new GgufMetadata(model).number(COUNT_KEY, 0);
  if (stated === 0 || stated >= shape.layers) return undefined;
  // The tensors decide: llama-quantize --prune-layers removes the layer but keeps the key.
  const dropped = new Set<number | undefined>(mtpLayerNumbers(model));
  const tensors = model.tensors.filter(({ name }) => !dropped.has(layerOf(name)));
  const layers = tensors.reduce((most, { name }) => Math.max(most, (layerOf(name) ?? -1) + 1), 0);
  if (layers === 0) return undefined;

  const prefix = `${shape.architecture}.`;
  const counted = sizeLabel(model.tensors, shape.experts);
  const name = String(model.general.find(({ key }) => key === 'general.name')?.value.value);
  const update = (entry: KeyValue): KeyValue[] => {
    const { key, value } = entry;
    if (key === `${prefix}${COUNT_KEY}`) return [];
    if (key === `${prefix}block_count`) return [u32(key, layers)];
    // A size that is part of the model's name stays.
    if (key === 'general.size_label' && value.value === counted && !name.includes(counted)) {
      return [str(key, sizeLabel(tensors, shape.experts))];
    }
    const isPerLayer =
      key.startsWith(prefix) &&
      !NOT_PER_LAYER.test(key) &&
      value.type === 'array' &&
      value.value.length === shape.layers;
    if (!isPerLayer) return [entry];
    return [
      { key, value: { ...value, value: [...value.value].slice(0, layers) } as MetadataValue },
    ];
  };
  return {
    ...model,
    shape: { ...shape, layers },
    tensors,
    general: model.general.flatMap(update),
    parameters: model.parameters.flatMap(update),
  };
}

/** Lists whose length can equal the number of layers by chance. */
export const NOT_PER_LAYER: RegExp = /\.(?:rope|ple|classifier)\./;
