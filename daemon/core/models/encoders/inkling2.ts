/** Describes the vision encoder of Inkling 2. */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { Described } from '../family.ts';
import { u32 } from '../key-values.ts';
import {
  byColour,
  COLOURS,
  demand,
  kept,
  LAYERS_MAX,
  PATCH_MAX,
  type Row,
  size,
} from './encoder-table.ts';
import {
  demandDefaultRope,
  epsilonKey,
  flattenPatches,
  matchEncoder,
  readConfigs,
  VISION_PROJECTOR,
  type VisionSizes,
  visionKeys,
  weight,
  weightAndBias,
} from './vision.ts';

const HALVES = [0.5, 0.5, 0.5];

export function describeInklingEncoder(checkpoint: Checkpoint, processor: ConfigReader): Described {
  const { vision, textWidth } = readConfigs(checkpoint);
  demand(vision, { num_channels: COLOURS, hidden_act: 'gelu', projector_bias: false });
  demandDefaultRope(vision);
  if (vision.has('rope_parameters'))
    demand(vision.object('rope_parameters'), { rope_type: 'axial' });
  // transformers 5 saves two keys under other names.
  const either = (own: string, saved: string, otherwise: number): number =>
    size(vision, vision.has(own) ? own : saved, otherwise, PATCH_MAX);
  const patch = either('native_patch_size', 'patch_size', 20);
  const merge = either('adapter_merge_size', 'spatial_merge_size', 2);
  const side = size(vision, 'posemb_grid_size', undefined, PATCH_MAX);
  const width = size(vision, 'hidden_size');
  const ratio = vision.number('mlp_ratio', { min: 1, max: 64, default: 4 });
  const sizes = {
    textWidth,
    image: side * patch,
    patch,
    width,
    feedForward: size(vision, 'intermediate_size', Math.floor(width * ratio)),
    layers: size(vision, 'num_hidden_layers', undefined, LAYERS_MAX),
    heads: size(vision, 'num_attention_heads'),
  };
  const hidden = size(vision, 'projection_hidden_dim');
  const table = [
    ...towerRows(sizes, side * side),
    weight('visual.proj_in', 'mm.1', [hidden, merge * merge * width]),
    weight('visual.proj_out', 'mm.2', [textWidth, hidden]),
  ];
  const colours = { image_mean: HALVES, image_std: HALVES, ...processor.values };
  return {
    ...matchEncoder(checkpoint, table, sizes.layers),
    parameters: [
      ...visionKeys(
        'inkling2v',
        sizes,
        new ConfigReader(processor.file, colours),
        VISION_PROJECTOR,
      ),
      epsilonKey(vision, 'layer_norm_eps', 1e-5),
      u32('clip.vision.spatial_merge_size', merge),
    ],
  };
}

function towerRows(sizes: VisionSizes, positions: number): Row[] {
  const { width, feedForward, patch } = sizes;
  const [embeddings, layer] = ['visual.backbone.embeddings', 'visual.backbone.layers.{N}'];
  const inLayer: typeof weightAndBias = (source, name, shape) =>
    weightAndBias(`${layer}.${source}`, `v.blk.{N}.${name}`, shape);
  return [
    kept(`${embeddings}.class_embedding`, 'v.class_embd', [width]),
    kept(`${embeddings}.cls_position_embedding`, 'v.class_position_embd.weight', [width]),
    kept(`${embeddings}.position_embedding`, 'v.position_embd.weight', [positions, width]),
    weight(
      `${embeddings}.patch_embedding`,
      'v.patch_embd',
      [width, patch * patch * COLOURS],
      (tensor) => flattenPatches(byColour(tensor), sizes),
    ),
    ...weightAndBias('visual.backbone.ln_pre', 'v.pre_ln', [width]),
    ...[1, 2].flatMap((n) => [
      ...inLayer(`ln_${n}`, `ln${n}`, [width]),
      kept(`${layer}.ls_${n}.gamma`, `v.blk.{N}.ls${n}.weight`, [width]),
    ]),
    // The family's spellings rename the text model's `self_attn`, and so this one too.
    ...['q', 'k', 'v', 'out'].flatMap((part) =>
      inLayer(`attn.${part}_proj`, `attn_${part}`, [width, width]),
    ),
    ...inLayer('mlp.c_fc', 'ffn_up', [feedForward, width]),
    ...inLayer('mlp.c_proj', 'ffn_down', [width, feedForward]),
  ];
}
