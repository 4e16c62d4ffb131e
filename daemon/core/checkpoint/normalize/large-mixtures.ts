/** The forms in which DeepSeek, GLM, Kimi and Qwen publish their largest models. */

import { isJsonObject } from '../config.ts';
import type { Json, JsonObject } from '../json.ts';
import { HASH_TENSOR } from '../ngram-hashes.ts';
import { type Normalizer, renamed, type Tensor } from './rewrite.ts';

/** Suffix of a weight's name: the scales of a matrix of I4 or F4, one for every 32 numbers of a row. */
export const SCALES = '_scales';
const GROUP = 32;

const objectOf = (value: Json | undefined): JsonObject => (isJsonObject(value) ? value : {});
const textOf = (config: JsonObject): JsonObject => ({
  ...config,
  ...objectOf(config['text_config']),
});
const namesOf = (tensors: readonly Tensor[]) => new Map(tensors.map((each) => [each.name, each]));

/** GLM and DeepSeek V3 store their MTP layer as one more layer. */
export const lastLayerAsMtp: Normalizer = (tensors, config) => {
  const layer = ['model', 'model.language_model']
    .map((model) => `${model}.layers.${textOf(config)['num_hidden_layers']}.`)
    .find((prefix) => tensors.some(({ name }) => name === `${prefix}eh_proj.weight`));
  if (layer === undefined) return tensors;
  return tensors.map((tensor) =>
    tensor.name.startsWith(layer)
      ? renamed(tensor, `mtp.${tensor.name.slice(layer.length)}`)
      : tensor,
  );
};

/** Whether every scheme is symmetric INT4 in groups of 32 neighbouring columns. */
function isKimiScheme(settings: JsonObject): boolean {
  const schemes = Object.values(objectOf(settings['config_groups'])).map((group) =>
    objectOf(objectOf(group)['weights']),
  );
  return (
    settings['quant_method'] === 'compressed-tensors' &&
    settings['format'] === 'pack-quantized' &&
    Object.keys(objectOf(settings['transform_config'])).length === 0 &&
    schemes.length > 0 &&
    schemes.every(
      ({ type, num_bits: bits, group_size: size, symmetric, actorder }) =>
        type === 'int' &&
        bits === 4 &&
        size === GROUP &&
        symmetric === true &&
        actorder !== 'group',
    )
  );
}

const PACKED = /^(.*\.experts\.\d+\.\w+\.weight)_(packed|scale|shape)$/;

/** Kimi's experts are trained and published in INT4, eight numbers in each I32. */
export const kimiExperts: Normalizer = (tensors, config) => {
  if (!isKimiScheme(objectOf(textOf(config)['quantization_config']))) return tensors;
  const byName = namesOf(tensors);
  return tensors.flatMap((tensor) => {
    const [, weight, part] = PACKED.exec(tensor.name) ?? [];
    const [packed, scales] = ['packed', 'scale'].map((each) => byName.get(`${weight}_${each}`));
    const [rows = 0, words = 0, ...more] = packed?.shape ?? [];
    const fits =
      packed?.dtype === 'I32' &&
      more.length === 0 &&
      scales?.dtype === 'BF16' &&
      `${scales.shape}` === `${[rows, (8 * words) / GROUP]}`;
    if (weight === undefined || !fits) return tensor;
    if (part === 'shape') return [];
    if (part === 'scale') return renamed(tensor, `${weight}${SCALES}`);
    return renamed({ ...tensor, dtype: 'I4', shape: [rows, 8 * words] }, weight);
  });
};

/** DeepSeek V4 has a `.scale` beside each matrix of FP8, and of MXFP4, which it stores as I8. */
export const deepseekScales: Normalizer = (tensors) => {
  const byName = namesOf(tensors);
  return tensors.map((tensor) => {
    const [, stem] = /^(.*)\.(?:weight|scale)$/.exec(tensor.name) ?? [];
    const [weight, scales] = ['weight', 'scale'].map((each) => byName.get(`${stem}.${each}`));
    return weight && scales ? withScales(tensor, weight, scales) : tensor;
  });
};

/** @param tensor one of the other two */
function withScales(tensor: Tensor, weight: Tensor, scales: Tensor): Tensor {
  if (weight.dtype === 'F8_E4M3') {
    return tensor === scales ? renamed(tensor, `${weight.name}_scale_inv`) : tensor;
  }
  const [rows = 0, bytes = 0, ...more] = weight.shape;
  const isMicroscale = weight.dtype === 'I8' && more.length === 0 && scales.dtype === 'F8_E8M0';
  if (!isMicroscale || `${scales.shape}` !== `${[rows, (2 * bytes) / GROUP]}`) return tensor;
  return tensor === scales
    ? renamed(tensor, `${weight.name}${SCALES}`)
    : { ...tensor, dtype: 'F4', shape: [rows, 2 * bytes] };
}

/** Their values are in the config by now. */
export const withoutHashes: Normalizer = (tensors) =>
  tensors.filter(({ name }) => !HASH_TENSOR.test(name));

const TABLE_FACTOR = /^(.*\.ngram_embedding\.)weight_scale(?:_inv)?$/;

/** In FP8, the shards of Qwen4's n-gram table share one factor. Each gets it under a name of its own. */
export const ngramFactors: Normalizer = (tensors) => {
  const factor = tensors.find(({ name }) => TABLE_FACTOR.test(name));
  if (factor === undefined || factor.shape.some((size) => size !== 1)) return tensors;
  const prefix = factor.name.replace(TABLE_FACTOR, '$1shard_');
  const factors = tensors
    .filter(({ name, dtype }) => dtype === 'F8_E4M3' && name.startsWith(prefix))
    .map(({ name }) => renamed(factor, `${name}_scale_inv`));
  return factors.length === 0
    ? tensors
    : tensors.flatMap((each) => (each === factor ? factors : each));
};
