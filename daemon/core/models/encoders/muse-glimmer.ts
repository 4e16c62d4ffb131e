/** Describes the vision encoder of Muse Glimmer and Muse Glimmer 1.5. */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import type { ConfigReader } from '../../checkpoint/config.ts';
import type { Described, ModelTensor } from '../family.ts';
import { u32 } from '../key-values.ts';
import { withForm } from '../stored-form.ts';
import {
  COLOURS,
  demand,
  kept,
  LAYERS_MAX,
  PATCH_MAX,
  type Row,
  refuseEncoder,
  size,
} from './encoder-table.ts';
import {
  demandDefaultRope,
  epsilonKey,
  matchEncoder,
  readConfigs,
  VISION_PROJECTOR,
  type VisionSizes,
  visionKeys,
  weight,
  weightAndBias,
} from './vision.ts';

/** The patch embedding takes this many frames of a video. */
const FRAMES = 2;
const FULL_INTERVAL = 4;
const PATCHES = 'v.patch_embd.weight';

export function describeGlimmerEncoder(checkpoint: Checkpoint, processor: ConfigReader): Described {
  const { root, vision, textWidth } = readConfigs(checkpoint);
  const isNewer = vision.boolean('use_ij_pos_encoding', { default: false });
  demand(root, { projector_hidden_act: 'gelu' });
  demand(vision, {
    hidden_act: 'gelu',
    patch_temporal: FRAMES,
    video_compression_ratio: isNewer ? 4 : 1,
  });
  demandDefaultRope(vision);
  const patch = size(vision, 'patch_size', undefined, PATCH_MAX);
  const merge = size(vision, 'merge_size', undefined, PATCH_MAX);
  const side = size(vision, 'pos_emb_height', undefined, PATCH_MAX);
  demand(vision, { pos_emb_width: side });
  const sizes = {
    textWidth,
    image: side * patch * merge,
    patch,
    width: size(vision, 'hidden_size'),
    feedForward: size(vision, 'intermediate_size'),
    layers: size(vision, 'num_hidden_layers', undefined, LAYERS_MAX),
    heads: size(vision, 'num_attention_heads'),
  };
  const { width, layers } = sizes;
  if (width % (2 * sizes.heads) !== 0)
    vision.wrong('num_attention_heads', 'it must divide hidden_size into heads of an even size');
  checkWindows(vision, layers);
  const hidden = size(root, 'projector_hidden_size');
  const table = [
    ...towerRows(sizes, side * side),
    weight('vision_adapter.fc1', 'mm.0', [hidden, merge * merge * width]),
    weight('vision_adapter.fc2', 'mm.1', [hidden, hidden]),
    weight('vision_projection', 'mm.2', [textWidth, hidden]),
  ];
  const projector = isNewer ? 'muse-glimmer-1.5' : 'muse-glimmer';
  return {
    ...matchEncoder(checkpoint, table, layers),
    parameters: [
      ...visionKeys(projector, sizes, processor, VISION_PROJECTOR),
      epsilonKey(vision, 'layer_norm_eps', 1e-5),
      u32('clip.vision.spatial_merge_size', merge),
    ],
  };
}

function checkWindows(vision: ConfigReader, layers: number): void {
  if (!vision.has('layer_types')) return;
  const kinds = vision.strings('layer_types', { lengthMin: layers, lengthMax: layers });
  const isFull = (layer: number): boolean =>
    (layer + 1) % FULL_INTERVAL === 0 || layer === layers - 1;
  if (kinds.every((kind, layer) => (kind === 'full_attention') === isFull(layer))) return;
  const why = 'llama.cpp uses full attention in every fourth layer of the encoder, and in the last';
  refuseEncoder(vision, 'layer_types', why);
}

function towerRows(sizes: VisionSizes, positions: number): Row[] {
  const { width, feedForward, patch, heads } = sizes;
  const inLayer: typeof weightAndBias = (source, name, shape) =>
    weightAndBias(`vision_tower.layers.{N}.${source}`, `v.blk.{N}.${name}`, shape);
  const interleave = (row: Row): Row => ({
    ...row,
    convert: (tensor) => ({ ...tensor, headRows: width / heads }),
  });
  const embedder = 'vision_tower.patch_embedder';
  return [
    weight(
      `${embedder}.patch_embedding`,
      'v.patch_embd',
      [width, FRAMES * COLOURS * patch * patch],
      (tensor) => byFrame(tensor, sizes),
    ),
    kept(`${embedder}.position_embedding_table.weight`, 'v.position_embd.weight', [
      positions,
      width,
    ]),
    ...weightAndBias('vision_tower.ln_pre', 'v.pre_ln', [width]),
    ...inLayer('norm1', 'ln1', [width]),
    ...inLayer('attn.q_proj', 'attn_q', [width, width]).map(interleave),
    ...inLayer('attn.k_proj', 'attn_k', [width, width]).map(interleave),
    ...inLayer('attn.v_proj', 'attn_v', [width, width]),
    ...inLayer('attn.proj', 'attn_out', [width, width]),
    ...inLayer('norm2', 'ln2', [width]),
    ...inLayer('mlp.fc1', 'ffn_up', [feedForward, width]),
    ...inLayer('mlp.fc2', 'ffn_down', [width, feedForward]),
    ...weightAndBias('vision_tower.ln_post', 'v.post_ln', [width]),
  ];
}

/** llama.cpp has a convolution for each frame. With half of a stored row as a row, the frames alternate. */
function byFrame(tensor: ModelTensor, { width, patch }: VisionSizes): ModelTensor[] {
  const shapes = {
    shape: [patch * patch * COLOURS, width],
    writtenShape: [patch, patch, COLOURS, width],
  };
  return [PATCHES, `${PATCHES}.1`].map((name, frame) =>
    withForm({ ...tensor, ...shapes, name }, { alternating: 'rows', isOdd: frame === 1 }),
  );
}
