/**
 * Describes the vision encoder of Qwen3-VL and Qwen3.5 to 3.8 as a checkpoint's second GGUF (mmproj).
 *
 *   Checkpoint + processor files ──▶ describeQwenEncoder ──▶ tensors and `clip.*`  (read next: plan/mmproj.ts)
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import type { Described, ModelTensor } from '../family.ts';
import { modelFaults } from '../faults.ts';
import { bool, bools, f32, f32s, str, u32 } from '../key-values.ts';
import { withForm } from '../stored-form.ts';
import { expectTensors, matchTensors, type SourceShape } from '../tensor-table.ts';
import {
  COLOURS,
  clipShape,
  demand,
  kept,
  LAYERS_MAX,
  matrix,
  ofEncoders,
  PATCH_MAX,
  type Row,
  size,
} from './encoder-table.ts';

/** A token is a square of this many patches each way. */
const MERGED = 2;
/** The patch embedding takes this many frames of a video; a picture is repeated. */
const FRAMES = 2;
const DEEPSTACK = 'deepstack_visual_indexes';
const PATCHES = 'v.patch_embd.weight';

interface Sizes {
  readonly width: number;
  readonly feedForward: number;
  readonly patch: number;
  readonly positions: number;
  readonly textWidth: number;
}

/** @throws FaultError if a tensor is missing, left over or has a different shape from what config.json says */
export function describeQwenEncoder(checkpoint: Checkpoint, processor: ConfigReader): Described {
  const root = new ConfigReader('config.json', checkpoint.config);
  const [config, text] = [root.object('vision_config'), root.object('text_config')];
  demand(config, {
    hidden_act: 'gelu_pytorch_tanh',
    spatial_merge_size: MERGED,
    temporal_patch_size: FRAMES,
  });
  if (config.has('rope_parameters'))
    demand(config.object('rope_parameters'), { rope_theta: 10_000 });
  const layers = size(config, 'depth', undefined, LAYERS_MAX);
  const deepstack = deepstackLayers(root) ?? [];
  if (deepstack.some((layer, at) => layer >= layers || layer <= (deepstack[at - 1] ?? -1))) {
    config.wrong(DEEPSTACK, `they must be ascending and below ${layers}`);
  }
  const sizes = {
    width: size(config, 'hidden_size'),
    feedForward: size(config, 'intermediate_size'),
    patch: size(config, 'patch_size', 16, PATCH_MAX),
    positions: size(config, 'num_position_embeddings', 2304),
    textWidth: size(text, 'hidden_size'),
  };
  const { tensors, leftOut } = matchTensors(
    expectTensors(tableOf(sizes, deepstack), undefined, layers),
    { tensors: ofEncoders(checkpoint.tensors), unusable: ofEncoders(checkpoint.unusable) },
    [],
  );
  const key = (name: string): string => `clip.vision.${name}`;
  const isDeepstack = Array.from({ length: layers }, (_, layer) => deepstack.includes(layer));
  const epsilon = text.number('rms_norm_eps', { min: 1e-12, max: 0.1, default: 1e-6 });
  return {
    shape: clipShape,
    tensors: tensors.flatMap((tensor) => byFrame(tensor, sizes)),
    leftOut,
    // In the order of llama.cpp's own converter.
    parameters: [
      bool('clip.has_vision_encoder', true),
      u32(key('projection_dim'), sizes.textWidth),
      u32(key('image_size'), Math.floor(Math.sqrt(sizes.positions) * sizes.patch)),
      u32(key('patch_size'), sizes.patch),
      u32(key('embedding_length'), sizes.width),
      u32(key('feed_forward_length'), sizes.feedForward),
      u32(key('block_count'), layers),
      u32(key('attention.head_count'), size(config, 'num_heads')),
      ...['image_mean', 'image_std'].map((name) => colours(processor, name)),
      str('clip.projector_type', 'qwen3vl_merger'),
      bool('clip.use_gelu', true),
      u32(key('spatial_merge_size'), MERGED),
      f32(key('attention.layer_norm_epsilon'), epsilon),
      bools(key('is_deepstack_layers'), isDeepstack),
    ],
    vocabulary: [],
  };
}

/** The encoder's layers whose outputs are added to the first layers of the text model. */
export function deepstackLayers(root: ConfigReader): readonly number[] | undefined {
  const config = root.has('vision_config') ? root.object('vision_config') : undefined;
  const range = { min: 0, max: LAYERS_MAX, lengthMax: LAYERS_MAX };
  return config?.has(DEEPSTACK) ? config.integers(DEEPSTACK, range) : undefined;
}

/** There is no safe default: transformers would take those of an earlier Qwen. */
function colours(processor: ConfigReader, name: string): KeyValue {
  if (!processor.has(name)) {
    throw new FaultError(modelFaults.noEncoders, {
      why: `SOURCE has no preprocessor_config.json with ${name}`,
      hint: 'copy that file from the base model into SOURCE',
    });
  }
  return f32s(
    `clip.vision.${name}`,
    processor.numbers(name, { length: COLOURS, min: 0, max: 255 }),
  );
}

function tableOf(sizes: Sizes, deepstack: readonly number[]): Row[] {
  const { width, feedForward, patch, positions, textWidth } = sizes;
  const merged = MERGED * MERGED * width;
  // A weight and its bias; a norm's weight is a vector.
  const pair = (source: string, name: string, shape: SourceShape): Row[] => [
    (shape.length === 1 ? kept : matrix)(`visual.${source}.weight`, `${name}.weight`, shape),
    kept(`visual.${source}.bias`, `${name}.bias`, shape.slice(0, 1)),
  ];
  return [
    ...pair('patch_embed.proj', 'v.patch_embd', [width, COLOURS, FRAMES, patch, patch]),
    kept('visual.pos_embed.weight', 'v.position_embd.weight', [positions, width]),
    ...pair('blocks.{N}.norm1', 'v.blk.{N}.ln1', [width]),
    ...pair('blocks.{N}.attn.qkv', 'v.blk.{N}.attn_qkv', [3 * width, width]),
    ...pair('blocks.{N}.attn.proj', 'v.blk.{N}.attn_out', [width, width]),
    ...pair('blocks.{N}.norm2', 'v.blk.{N}.ln2', [width]),
    ...pair('blocks.{N}.mlp.linear_fc1', 'v.blk.{N}.ffn_up', [feedForward, width]),
    ...pair('blocks.{N}.mlp.linear_fc2', 'v.blk.{N}.ffn_down', [width, feedForward]),
    ...pair('merger.norm', 'v.post_ln', [width]),
    ...pair('merger.linear_fc1', 'mm.0', [merged, merged]),
    ...pair('merger.linear_fc2', 'mm.2', [textWidth, merged]),
    ...deepstack.flatMap((layer, at) => {
      const [from, to] = [`deepstack_merger_list.${at}`, `v.deepstack.${layer}`];
      return [
        ...pair(`${from}.norm`, `${to}.norm`, [merged]),
        ...pair(`${from}.linear_fc1`, `${to}.fc1`, [merged, merged]),
        ...pair(`${from}.linear_fc2`, `${to}.fc2`, [textWidth, merged]),
      ];
    }),
  ];
}

/** llama.cpp has a convolution for each frame. With one colour of a patch as a row, the frames alternate. */
function byFrame(tensor: ModelTensor, { width, patch }: Sizes): ModelTensor[] {
  if (tensor.name !== PATCHES) return [tensor];
  const shapes = {
    shape: [patch * patch, COLOURS * width],
    writtenShape: [patch, patch, COLOURS, width],
  };
  return [PATCHES, `${PATCHES}.1`].map((name, frame) =>
    withForm({ ...tensor, ...shapes, name }, { alternating: 'rows', isOdd: frame === 1 }),
  );
}
