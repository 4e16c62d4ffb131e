/**
 * FP8 as llm-compressor saves it. `weight_scale` has the factors that Qwen calls `weight_scale_inv`: one for the
 * matrix, for each row, or for each block.
 */

import type { Block } from '../checkpoint.ts';
import { isJsonObject } from '../config.ts';
import type { Json, JsonObject } from '../json.ts';
import { type Normalizer, renamed, type Tensor } from './rewrite.ts';

// Published checkpoints have one or two.
const GROUPS_MAX = 64;

const objectOf = (value: Json | undefined): JsonObject => (isJsonObject(value) ? value : {});

export const quantizationOf = (config: JsonObject): JsonObject =>
  objectOf(config['quantization_config'] ?? config['compression_config']);

/** The settings of llm-compressor; undefined for other tools, and for weights that cannot be used as they are. */
export function compressionOf(config: JsonObject): JsonObject | undefined {
  const settings = quantizationOf(config);
  // With transforms, the weights may expect rotated inputs.
  const isRotated = Object.keys(objectOf(settings['transform_config'])).length > 0;
  return settings['quant_method'] === 'compressed-tensors' && !isRotated ? settings : undefined;
}

export const compressedTensors: Normalizer = (tensors, config) => {
  const settings = compressionOf(config);
  if (settings === undefined) return tensors;
  const schemes = Object.values(objectOf(settings['config_groups']))
    .slice(0, GROUPS_MAX)
    .map((group) => objectOf(objectOf(group)['weights']));
  const weights = new Map(
    tensors.filter(({ dtype }) => dtype === 'F8_E4M3').map((each) => [`${each.name}_scale`, each]),
  );
  return tensors.map((tensor) => {
    const weight = weights.get(tensor.name);
    const block = weight && blockOf(weight, tensor, schemes);
    return block === undefined ? tensor : renamed(tensor, `${tensor.name}_inv`, { block });
  });
};

/** The block that one factor covers; undefined unless exactly one fits the factors' shape. */
function blockOf(
  weight: Tensor,
  factors: Tensor,
  schemes: readonly JsonObject[],
): Block | undefined {
  const [rows = 0, columns = 0, ...more] = weight.shape;
  const [down = 1, across = 1, ...others] = factors.shape;
  const fitting = schemes.flatMap((scheme): Block[] => {
    const [high, wide] = declaredBlock(scheme, rows, columns);
    if (!isSize(high) || !isSize(wide) || scheme['symmetric'] === false) return [];
    const fits = Math.ceil(rows / high) === down && Math.ceil(columns / wide) === across;
    return fits ? [{ rows: Math.min(high, rows), columns: Math.min(wide, columns) }] : [];
  });
  const [first] = fitting;
  const isUnique = fitting.every(
    (each) => each.rows === first?.rows && each.columns === first.columns,
  );
  return isUnique && more.length + others.length === 0 ? first : undefined;
}

function declaredBlock(scheme: JsonObject, rows: number, columns: number): readonly unknown[] {
  const { strategy, block_structure: block, group_size: group } = scheme;
  if (strategy === 'tensor') return [rows, columns];
  if (strategy === 'channel') return [1, columns];
  if (strategy === 'group') return [1, group];
  return strategy === 'block' && Array.isArray(block) ? block : [];
}

const isSize = (value: unknown): value is number =>
  Number.isSafeInteger(value) && Number(value) > 0;
