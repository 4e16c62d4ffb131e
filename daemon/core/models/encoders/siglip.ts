/** Describes the vision encoders of Gemma 3 and LFM2-VL: SigLIP towers with different projectors. */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import type { ConfigReader } from '../../checkpoint/config.ts';
import type { Described } from '../family.ts';
import { bool, u32 } from '../key-values.ts';
import { withForm } from '../stored-form.ts';
import type { LeaveOut } from '../tensor-table.ts';
import {
  byColour,
  COLOURS,
  demand,
  kept,
  LAYERS_MAX,
  matrix,
  PATCH_MAX,
  type Row,
  size,
} from './encoder-table.ts';
import {
  epsilonKey,
  flattenPatches,
  matchEncoder,
  readConfigs,
  type VisionSizes,
  visionKeys,
  weight,
  weightAndBias,
} from './vision.ts';

const PATCHES = 'vision_tower.embeddings.patch_embedding';
const SCALE_FACTOR = 'clip.vision.projector.scale_factor';
// llama.cpp assumes this if the file has no such key.
const GEMMA_SCALE_FACTOR = 4;
// LFM2-VL takes images of any size, but the key is required.
const LFM_IMAGE_SIZE = 256;

const poolingHead: LeaveOut = {
  pattern: /^model\.vision_tower\.head\./,
  reason: "the language model does not use the vision encoder's pooling head",
};

export function describeGemma3Encoder(checkpoint: Checkpoint, processor: ConfigReader): Described {
  const { root, vision, textWidth } = readConfigs(checkpoint);
  const sizes = { ...readTower(vision), textWidth, image: size(vision, 'image_size', 224) };
  const { width, patch } = sizes;
  const side = Math.floor(sizes.image / patch);
  const scale = side / Math.sqrt(size(root, 'mm_tokens_per_image', 256));
  if (!Number.isInteger(scale))
    root.wrong('mm_tokens_per_image', `the tokens must evenly cover ${side} × ${side} patches`);
  const table = [
    ...weightAndBias(PATCHES, 'v.patch_embd', [width, COLOURS, patch, patch], (tensor) => ({
      ...flattenPatches(tensor, sizes),
      keepF32: true,
    })),
    ...towerRows(sizes, side * side),
    weight('multi_modal_projector.mm_soft_emb_norm', 'mm.soft_emb_norm', [width], (tensor) =>
      withForm(tensor, { change: 'plus-one' }),
    ),
    matrix(
      'multi_modal_projector.mm_input_projection_weight',
      'mm.input_projection.weight',
      [width, textWidth],
      (tensor) => ({ ...tensor, keepF16: true }),
    ),
  ];
  return {
    ...matchEncoder(checkpoint, table, sizes.layers, [poolingHead]),
    parameters: [
      ...visionKeys('gemma3', sizes, processor),
      epsilonKey(vision, 'layer_norm_eps', 1e-6),
      bool('clip.use_gelu', true),
      ...(scale === GEMMA_SCALE_FACTOR ? [] : [u32(SCALE_FACTOR, scale)]),
    ],
  };
}

export function describeLfm2Encoder(checkpoint: Checkpoint, processor: ConfigReader): Described {
  const { root, vision, textWidth } = readConfigs(checkpoint);
  demand(root, { projector_hidden_act: 'gelu', projector_bias: true });
  const sizes = { ...readTower(vision), textWidth, image: LFM_IMAGE_SIZE };
  const { width, patch, layers } = sizes;
  const featureLayer = root.integer('vision_feature_layer', { min: -layers, max: -1, default: -1 });
  const scale = size(root, 'downsample_factor', 2, PATCH_MAX);
  const merged = scale * scale * width;
  const hidden = size(root, 'projector_hidden_size', 2560);
  const hasNorm = root.boolean('projector_use_layernorm', { default: true });
  const table = [
    ...weightAndBias(PATCHES, 'v.patch_embd', [width, patch * patch * COLOURS], (tensor) =>
      flattenPatches(byColour(tensor), sizes),
    ),
    ...towerRows(sizes, size(vision, 'num_patches', 256)),
    ...(hasNorm
      ? weightAndBias('multi_modal_projector.layer_norm', 'mm.input_norm', [merged])
      : []),
    ...weightAndBias('multi_modal_projector.linear_1', 'mm.1', [hidden, merged]),
    ...weightAndBias('multi_modal_projector.linear_2', 'mm.2', [textWidth, hidden]),
  ];
  return {
    ...matchEncoder(checkpoint, table, layers, [poolingHead]),
    parameters: [
      ...visionKeys('lfm2', { ...sizes, layers: layers + featureLayer + 1 }, processor),
      epsilonKey(vision, 'layer_norm_eps', 1e-6),
      u32(SCALE_FACTOR, scale),
      bool('clip.use_gelu', true),
    ],
  };
}

function readTower(vision: ConfigReader): Omit<VisionSizes, 'textWidth' | 'image'> {
  demand(vision, { hidden_act: 'gelu_pytorch_tanh' });
  return {
    patch: size(vision, 'patch_size', 16, PATCH_MAX),
    width: size(vision, 'hidden_size', 768),
    feedForward: size(vision, 'intermediate_size', 3072),
    layers: size(vision, 'num_hidden_layers', 12, LAYERS_MAX),
    heads: size(vision, 'num_attention_heads', 12),
  };
}

function towerRows({ width, feedForward }: VisionSizes, positions: number): Row[] {
  const inLayer: typeof weightAndBias = (source, name, shape) =>
    weightAndBias(`vision_tower.encoder.layers.{N}.${source}`, `v.blk.{N}.${name}`, shape);
  return [
    kept('vision_tower.embeddings.position_embedding.weight', 'v.position_embd.weight', [
      positions,
      width,
    ]),
    ...inLayer('layer_norm1', 'ln1', [width]),
    ...['q', 'k', 'v', 'out'].flatMap((part) =>
      inLayer(`self_attn.${part}_proj`, `attn_${part}`, [width, width]),
    ),
    ...inLayer('layer_norm2', 'ln2', [width]),
    ...inLayer('mlp.fc1', 'ffn_up', [feedForward, width]),
    ...inLayer('mlp.fc2', 'ffn_down', [width, feedForward]),
    ...weightAndBias('vision_tower.post_layernorm', 'v.post_ln', [width]),
  ];
}
