/**
 * Describes the vision encoder of Qwen3-VL and Qwen3.5 to 3.8 as a checkpoint's second GGUF (mmproj).
 *
 *   Checkpoint + processor files ──▶ describeQwenEncoder ──▶ tensors and `clip.*`  (read next: plan/mmproj.ts)
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { Described, ModelTensor } from '../family.ts';
import { bool, bools, u32 } from '../key-values.ts';
import { withForm } from '../stored-form.ts';
import { COLOURS, demand, kept, LAYERS_MAX, PATCH_MAX, type Row, size } from './encoder-table.ts';
import { epsilonKey, matchEncoder, type VisionSizes, visionKeys, weightAndBias } from './vision.ts';

/** A token is a square of this many patches each way. */
export const MERGED = 2;
/** The patch embedding takes this many frames of a video; a picture is repeated. */
export const FRAMES = 2;
const DEEPSTACK = 'deepstack_visual_indexes';
const PATCHES = 'v.patch_embd.weight';

interface Sizes extends VisionSizes {
  readonly positions: number;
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
  const patch = size(config, 'patch_size', 16, PATCH_MAX);
  const positions = size(config, 'num_position_embeddings', 2304);
  const sizes = {
    textWidth: size(text, 'hidden_size'),
    image: Math.floor(Math.sqrt(positions) * patch),
    patch,
    positions,
    width: size(config, 'hidden_size'),
    feedForward: size(config, 'intermediate_size'),
    layers,
    heads: size(config, 'num_heads'),
  };
  const isDeepstack = Array.from({ length: layers }, (_, layer) => deepstack.includes(layer));
  return {
    ...matchEncoder(checkpoint, tableOf(sizes, deepstack), layers),
    parameters: [
      ...visionKeys('qwen3vl_merger', sizes, processor),
      bool('clip.use_gelu', true),
      u32('clip.vision.spatial_merge_size', MERGED),
      epsilonKey(text, 'rms_norm_eps', 1e-6),
      bools('clip.vision.is_deepstack_layers', isDeepstack),
    ],
  };
}

/** The encoder's layers whose outputs are added to the first layers of the text model. */
export function deepstackLayers(root: ConfigReader): readonly number[] | undefined {
  const config = root.has('vision_config') ? root.object('vision_config') : undefined;
  const range = { min: 0, max: LAYERS_MAX, lengthMax: LAYERS_MAX };
  return config?.has(DEEPSTACK) ? config.integers(DEEPSTACK, range) : undefined;
}

function tableOf(sizes: Sizes, deepstack: readonly number[]): Row[] {
  const { width, feedForward, patch, positions, textWidth } = sizes;
  const merged = MERGED * MERGED * width;
  const pair: typeof weightAndBias = (source, ...rest) =>
    weightAndBias(`visual.${source}`, ...rest);
  return [
    ...pair('patch_embed.proj', 'v.patch_embd', [width, COLOURS, FRAMES, patch, patch], (tensor) =>
      byFrame(tensor, sizes),
    ),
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
export function byFrame(tensor: ModelTensor, { width, patch }: VisionSizes): ModelTensor[] {
  const shapes = {
    shape: [patch * patch, COLOURS * width],
    writtenShape: [patch, patch, COLOURS, width],
  };
  return [PATCHES, `${PATCHES}.1`].map((name, frame) =>
    withForm({ ...tensor, ...shapes, name }, { alternating: 'rows', isOdd: frame === 1 }),
  );
}
