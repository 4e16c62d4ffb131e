/** Tensors and adapters whose values follow from their names. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { countElements } from '../../daemon/core/lora/merged-tensor.ts';
import { type StoredTensor, writeSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { writeFiles } from './fixtures.ts';

export type Shapes = Readonly<Record<string, readonly number[]>>;

export const PEFT = { peft_type: 'LORA', peft_version: '0.22.0', r: 2, lora_alpha: 4 };

/** The recorded logits depend on these values. */
export function seededTensor(name: string, shape: readonly number[]): StoredTensor {
  const seed = crc32(name);
  const values = new Float32Array(countElements(shape));
  for (let at = 0; at < values.length; at++) {
    let bits = seed + Math.imul(at, 0x9e3779b9);
    bits = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
    bits = Math.imul(bits ^ (bits >>> 13), 0xc2b2ae35);
    const uniform = (bits >>> 24) / 128 - 1;
    values[at] = shape.length < 2 ? 1 + uniform / 2 : uniform / 8;
  }
  return { name, dtype: 'F32', shape, bytes: Buffer.from(values.buffer) };
}

/** Expands `layers.{0,2}` into a tensor for each layer. */
export function seededTensors(shapes: Shapes, prefix = ''): StoredTensor[] {
  return Object.entries(shapes).flatMap(([pattern, shape]) => {
    const [before, layers = '', after = ''] = pattern.split(/[{}]/);
    return layers
      .split(',')
      .map((layer) => seededTensor(`${prefix}${before}${layer}${after}`, shape));
  });
}

/** @returns the folder */
export function writeAdapter(folder: string, config: object, shapes: Shapes): string {
  const isPeft = 'peft_type' in config;
  const file = isPeft ? 'adapter_model.safetensors' : 'adapters.safetensors';
  writeFiles(folder, { 'adapter_config.json': config });
  writeFileSync(
    join(folder, file),
    writeSafetensors(seededTensors(shapes, isPeft ? 'base_model.model.' : '')),
  );
  return folder;
}

/** For the experts of `nemotron3`. These shapes fit up, and down as PEFT 0.18 saved it. @returns the folder */
export function writeUngatedFactors(folder: string, parameters: readonly string[]): string {
  const path = 'model.layers.{1,4}.mixer.experts';
  return writeAdapter(
    folder,
    { ...PEFT, target_parameters: parameters.map((name) => `mixer.experts.${name}`) },
    { [`${path}.lora_A.weight`]: [12, 96], [`${path}.lora_B.weight`]: [64, 12] },
  );
}
