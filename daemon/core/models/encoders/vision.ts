/** Reads the sizes and writes the keys that all mmproj files with only a vision encoder have. */

import { FaultError } from '../../../../proto/fault.ts';
import { step } from '../../../../proto/remedy.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import type { Described, ModelTensor } from '../family.ts';
import { modelFaults } from '../faults.ts';
import { bool, f32, f32s, str, u32 } from '../key-values.ts';
import { textConfig } from '../kit/hparams.ts';
import { expectTensors, type LeaveOut, matchTensors, type SourceShape } from '../tensor-table.ts';
import {
  COLOURS,
  clipShape,
  demand,
  kept,
  matrix,
  ofEncoders,
  type Row,
  size,
} from './encoder-table.ts';

export interface VisionSizes {
  readonly textWidth: number;
  readonly image: number;
  readonly patch: number;
  readonly width: number;
  readonly feedForward: number;
  readonly layers: number;
  readonly heads: number;
}

export function readConfigs(checkpoint: Checkpoint) {
  const root = new ConfigReader('config.json', checkpoint.config);
  const text = new ConfigReader('config.json', textConfig(checkpoint.config));
  return { root, text, vision: root.object('vision_config'), textWidth: size(text, 'hidden_size') };
}

export function demandDefaultRope(vision: ConfigReader): void {
  demand(vision.has('rope_parameters') ? vision.object('rope_parameters') : vision, {
    rope_theta: 10_000,
  });
}

export function weight(
  source: string,
  name: string,
  shape: SourceShape,
  convert?: Row['convert'],
): Row {
  return (shape.length === 1 ? kept : matrix)(`${source}.weight`, `${name}.weight`, shape, convert);
}

/** @param convert applies only to the weight */
export function weightAndBias(
  source: string,
  name: string,
  shape: SourceShape,
  convert?: Row['convert'],
): Row[] {
  return [
    weight(source, name, shape, convert),
    kept(`${source}.bias`, `${name}.bias`, shape.slice(0, 1)),
  ];
}

/** Reads a convolution as one matrix, since each slice would be a task of its own. */
export function flattenPatches(tensor: ModelTensor, { patch, width }: VisionSizes): ModelTensor {
  return {
    ...tensor,
    shape: [patch * patch * COLOURS, width],
    writtenShape: [patch, patch, COLOURS, width],
  };
}

/** @throws FaultError if a tensor is missing, left over or has a different shape from what config.json says */
export function matchEncoder(
  { tensors, unusable }: Checkpoint,
  table: readonly Row[],
  layers: number,
  leaveOut: readonly LeaveOut[] = [],
): Omit<Described, 'parameters'> {
  const own = { tensors: ofEncoders(tensors), unusable: ofEncoders(unusable) };
  const matched = matchTensors(expectTensors(table, undefined, layers), own, leaveOut);
  return { ...matched, shape: clipShape, vocabulary: [] };
}

/** Where llama.cpp's converter names the newer projectors. */
export const VISION_PROJECTOR = 'clip.vision.projector_type';

/** Returns the first keys, in the order of llama.cpp's own converter. */
export function visionKeys(
  projector: string,
  sizes: VisionSizes,
  processor: ConfigReader,
  projectorKey = 'clip.projector_type',
): KeyValue[] {
  return [
    bool('clip.has_vision_encoder', true),
    u32('clip.vision.projection_dim', sizes.textWidth),
    u32('clip.vision.image_size', sizes.image),
    u32('clip.vision.patch_size', sizes.patch),
    u32('clip.vision.embedding_length', sizes.width),
    u32('clip.vision.feed_forward_length', sizes.feedForward),
    u32('clip.vision.block_count', sizes.layers),
    u32('clip.vision.attention.head_count', sizes.heads),
    colours(processor, 'image_mean'),
    colours(processor, 'image_std'),
    str(projectorKey, projector),
  ];
}

export function epsilonKey(config: ConfigReader, key: string, otherwise: number): KeyValue {
  const epsilon = config.number(key, { min: 1e-12, max: 0.1, default: otherwise });
  return f32('clip.vision.attention.layer_norm_epsilon', epsilon);
}

/** There is no safe default: models with the same image processor use different values. */
function colours(processor: ConfigReader, name: string): KeyValue {
  if (!processor.has(name)) {
    throw new FaultError(modelFaults.noEncoders, {
      why: `the model has no preprocessor_config.json with ${name}`,
      remedies: [step("copy that file from the base model into the model's folder")],
    });
  }
  return f32s(
    `clip.vision.${name}`,
    processor.numbers(name, { length: COLOURS, min: 0, max: 255 }),
  );
}
