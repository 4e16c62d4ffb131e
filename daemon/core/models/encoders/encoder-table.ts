/**
 * The parts that the descriptions of all vision and audio encoders share.
 *
 * llama.cpp's loader silently skips a misspelt tensor, so the tables are as strict as those of the text model.
 * Source of every fact: docs/internals/mmproj.md.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { step } from '../../../../proto/remedy.ts';
import type { UnusableTensor } from '../../checkpoint/checkpoint.ts';
import { ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { Json, JsonObject } from '../../checkpoint/json.ts';
import type { ModelShape, ModelTensor } from '../family.ts';
import { modelFaults } from '../faults.ts';
import { withForm } from '../stored-form.ts';
import { plainName } from '../tensor-sources.ts';
import { otherEncoders, type SourceShape, type TensorRow } from '../tensor-table.ts';

export type Row = TensorRow<undefined>;

// Many times the published sizes; they keep the tables of a hostile config small.
export const LAYERS_MAX = 256;
export const WIDTH_MAX: number = 2 ** 16;
export const PATCH_MAX = 256;
export const COLOURS = 3;

export const clipShape: ModelShape = {
  architecture: 'clip',
  layers: 0,
  heads: 0,
  kvHeads: 0,
  experts: 0,
};

/** Exports of the inner model have no `model.` in front, and transformers 5 drops `vision_model.` from SigLIP. */
export function ofEncoders<Tensor extends UnusableTensor>(
  all: ReadonlyMap<string, Tensor>,
): Map<string, Tensor> {
  const own = [...all.values()].filter(({ name }) => otherEncoders.pattern.test(name));
  return new Map(
    own.map((tensor) => {
      const inner = plainName(tensor.name).replace('.vision_model.', '.');
      const name = `model.${inner.replace(/^model\./, '')}`;
      return [name, { ...tensor, name }];
    }),
  );
}

export function size(
  config: ConfigReader,
  key: string,
  otherwise?: number,
  max = WIDTH_MAX,
): number {
  return config.integer(key, { min: 1, max, default: otherwise });
}

/** Values that llama.cpp has built in: with any others the file would load and give wrong results. */
export function demand(config: ConfigReader, fixed: Readonly<Record<string, Json>>): void {
  for (const [key, value] of Object.entries(fixed)) {
    if (!config.has(key) || config.values[key] === value) continue;
    refuseEncoder(config, key, `llama.cpp runs the encoder with this set to ${value}`);
  }
}

/** @throws FaultError QD-2307 */
export function refuseEncoder({ file }: ConfigReader, key: string, why: string): never {
  throw new FaultError(modelFaults.unsupportedConfig, {
    file,
    key,
    why,
    hint: 'llama.cpp cannot run this encoder: convert only the text model, with --mmproj none',
    remedies: [
      step('use a text-only version of the model, since llama.cpp cannot run this encoder'),
    ],
  });
}

export function matrix(
  source: string,
  name: string,
  shape: SourceShape,
  convert?: Row['convert'],
): Row {
  return { source: `model.${source}`, name, shape: () => shape, keepF32: false, convert };
}

export function kept(...row: Parameters<typeof matrix>): Row {
  return { ...matrix(...row), keepF32: true };
}

/** The checkpoint interleaves the colour channels; llama.cpp wants them planar. */
export function byColour(tensor: ModelTensor): ModelTensor {
  const [columns = 0] = tensor.shape;
  return withForm(tensor, { groups: columns / COLOURS, run: 1 });
}

/** The image settings: the newer file wins, and has them in an object of their own. */
export function imageProcessor(older: JsonObject = {}, newer: JsonObject = {}): ConfigReader {
  const { image_processor: inner } = newer;
  const values = { ...older, ...newer, ...(isJsonObject(inner) && inner) };
  return new ConfigReader('processor_config.json', values);
}
