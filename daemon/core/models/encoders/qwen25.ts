/** Describes the vision encoder of Qwen2.5-VL, in which most layers attend within windows. */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import type { ConfigReader } from '../../checkpoint/config.ts';
import type { Described, ModelTensor } from '../family.ts';
import { bool, u32 } from '../key-values.ts';
import { cutOut } from '../stored-form.ts';
import { COLOURS, demand, LAYERS_MAX, PATCH_MAX, type Row, size } from './encoder-table.ts';
import { byFrame, FRAMES, MERGED } from './qwen.ts';
import {
  demandDefaultRope,
  epsilonKey,
  matchEncoder,
  readConfigs,
  type VisionSizes,
  visionKeys,
  weight,
  weightAndBias,
} from './vision.ts';

const FULL_LAYERS = 'fullatt_block_indexes';
const DEFAULT_FULL_LAYERS = [7, 15, 23, 31];
// The encoder takes images of any size, but the key is required.
const IMAGE_SIZE = 560;

export function describeQwen25Encoder(checkpoint: Checkpoint, processor: ConfigReader): Described {
  const { vision, textWidth } = readConfigs(checkpoint);
  demand(vision, {
    hidden_act: 'silu',
    window_size: 112,
    spatial_merge_size: MERGED,
    temporal_patch_size: FRAMES,
  });
  demandDefaultRope(vision);
  const sizes = {
    textWidth,
    image: IMAGE_SIZE,
    patch: size(vision, 'patch_size', 14, PATCH_MAX),
    width: size(vision, 'hidden_size'),
    feedForward: size(vision, 'intermediate_size', 3420),
    layers: size(vision, 'depth', 32, LAYERS_MAX),
    heads: size(vision, 'num_heads', 16),
  };
  return {
    ...matchEncoder(checkpoint, tableOf(sizes), sizes.layers),
    parameters: [
      ...visionKeys('qwen2.5vl_merger', sizes, processor),
      bool('clip.use_silu', true),
      u32('clip.vision.n_wa_pattern', readFullPeriod(vision, sizes.layers)),
      epsilonKey(vision, 'rms_norm_eps', 1e-6),
    ],
  };
}

/** The file can only say that every nth layer has full attention. */
function readFullPeriod(vision: ConfigReader, layers: number): number {
  const range = { min: 0, max: layers - 1, lengthMax: layers };
  const full = vision.has(FULL_LAYERS) ? vision.integers(FULL_LAYERS, range) : DEFAULT_FULL_LAYERS;
  const period = (full[0] ?? layers) + 1;
  const isEven = full.every((layer, at) => layer + 1 === (at + 1) * period);
  if (!isEven || full.length !== Math.floor(layers / period))
    vision.wrong(FULL_LAYERS, 'llama.cpp needs them evenly spaced over all layers');
  return period;
}

function tableOf(sizes: VisionSizes): Row[] {
  const { width, feedForward, patch, textWidth } = sizes;
  const merged = MERGED * MERGED * width;
  const inLayer: typeof weightAndBias = (source, name, shape) =>
    weightAndBias(`visual.blocks.{N}.${source}`, `v.blk.{N}.${name}`, shape);
  return [
    weight(
      'visual.patch_embed.proj',
      'v.patch_embd',
      [width, COLOURS, FRAMES, patch, patch],
      (tensor) => byFrame(tensor, sizes),
    ),
    weight('visual.blocks.{N}.norm1', 'v.blk.{N}.ln1', [width]),
    ...inLayer('attn.qkv', 'attn_qkv', [3 * width, width]).map((row) => ({
      ...row,
      convert: splitQkv,
    })),
    ...inLayer('attn.proj', 'attn_out', [width, width]),
    weight('visual.blocks.{N}.norm2', 'v.blk.{N}.ln2', [width]),
    ...inLayer('mlp.gate_proj', 'ffn_gate', [feedForward, width]),
    ...inLayer('mlp.up_proj', 'ffn_up', [feedForward, width]),
    ...inLayer('mlp.down_proj', 'ffn_down', [width, feedForward]),
    weight('visual.merger.ln_q', 'v.post_ln', [width]),
    ...weightAndBias('visual.merger.mlp.0', 'mm.0', [merged, merged]),
    ...weightAndBias('visual.merger.mlp.2', 'mm.2', [textWidth, merged]),
  ];
}

/** Splits a fused weight or bias into thirds. A bias is cut like a matrix with one column. */
function splitQkv(fused: ModelTensor): ModelTensor[] {
  const stride = fused.shape.at(-1) ?? 0;
  const rows = stride / 3;
  const asMatrix = fused.shape.length === 1 ? { ...fused, shape: [1, stride] } : fused;
  return ['q', 'k', 'v'].map((part, at) => ({
    ...cutOut(asMatrix, { start: at * rows, rows, stride }),
    name: fused.name.replace('qkv', part),
    shape: fused.shape.with(-1, rows),
  }));
}
