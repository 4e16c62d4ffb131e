/** Describes Pixtral, the vision encoder of Mistral 3. */

import { FaultError } from '../../../../proto/fault.ts';
import { step } from '../../../../proto/remedy.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { Described, ModelTensor } from '../family.ts';
import { modelFaults } from '../faults.ts';
import { bool, u32 } from '../key-values.ts';
import { cutOut } from '../stored-form.ts';
import { type Expected, matchTensors } from '../tensor-table.ts';
import { COLOURS, demand, LAYERS_MAX, PATCH_MAX, type Row, size } from './encoder-table.ts';
import {
  demandDefaultRope,
  epsilonKey,
  flattenPatches,
  matchEncoder,
  readConfigs,
  type VisionSizes,
  visionKeys,
  weight,
  weightAndBias,
} from './vision.ts';

const BREAK_TOKEN = '[IMG_BREAK]';
const VOCABULARY_MAX = 2 ** 24;

export function describePixtralEncoder(checkpoint: Checkpoint, processor: ConfigReader): Described {
  const { root, vision, textWidth } = readConfigs(checkpoint);
  demand(root, { projector_hidden_act: 'gelu', vision_feature_layer: -1 });
  demandDefaultRope(vision);
  const activation = vision.string('hidden_act', { default: 'gelu' });
  if (activation !== 'gelu') demand(vision, { hidden_act: 'silu' });
  const sizes = {
    textWidth,
    image: size(vision, 'image_size', 1024),
    patch: size(vision, 'patch_size', 16, PATCH_MAX),
    width: size(vision, 'hidden_size', 1024),
    feedForward: size(vision, 'intermediate_size', 4096),
    layers: size(vision, 'num_hidden_layers', 24, LAYERS_MAX),
    heads: size(vision, 'num_attention_heads', 16),
  };
  const { width } = sizes;
  if (width % (2 * sizes.heads) !== 0)
    vision.wrong('num_attention_heads', 'it must divide hidden_size into heads of an even size');
  const merge = size(root, 'spatial_merge_size', 2, PATCH_MAX);
  const linear = root.boolean('multimodal_projector_bias', { default: false })
    ? weightAndBias
    : weight;
  const table = [
    towerRows(sizes),
    weight('multi_modal_projector.norm', 'mm.input_norm', [width]),
    weight('multi_modal_projector.patch_merger.merging_layer', 'mm.patch_merger', [
      width,
      merge * merge * width,
    ]),
    linear('multi_modal_projector.linear_1', 'mm.1', [textWidth, width]),
    linear('multi_modal_projector.linear_2', 'mm.2', [textWidth, textWidth]),
  ].flat();
  const encoder = matchEncoder(checkpoint, table, sizes.layers);
  return {
    ...encoder,
    tensors: [...matchBreakEmbedding(checkpoint), ...encoder.tensors],
    parameters: [
      ...visionKeys('pixtral', sizes, processor),
      epsilonKey(vision, 'layer_norm_eps', 1e-5),
      bool(`clip.use_${activation}`, true),
      u32('clip.vision.spatial_merge_size', merge),
    ],
  };
}

function towerRows(sizes: VisionSizes): Row[] {
  const { width, feedForward, patch, heads } = sizes;
  const inLayer: typeof weight = (source, name, shape, convert) =>
    weight(`vision_tower.transformer.layers.{N}.${source}`, `v.blk.{N}.${name}`, shape, convert);
  const interleave: Row['convert'] = (tensor) => ({ ...tensor, headRows: width / heads });
  return [
    weight('vision_tower.patch_conv', 'v.patch_embd', [width, COLOURS, patch, patch], (tensor) =>
      flattenPatches(tensor, sizes),
    ),
    weight('vision_tower.ln_pre', 'v.pre_ln', [width]),
    inLayer('attention_norm', 'ln1', [width]),
    inLayer('attention.q_proj', 'attn_q', [width, width], interleave),
    inLayer('attention.k_proj', 'attn_k', [width, width], interleave),
    inLayer('attention.v_proj', 'attn_v', [width, width]),
    inLayer('attention.o_proj', 'attn_out', [width, width]),
    inLayer('ffn_norm', 'ln2', [width]),
    inLayer('feed_forward.gate_proj', 'ffn_gate', [feedForward, width]),
    inLayer('feed_forward.up_proj', 'ffn_up', [feedForward, width]),
    inLayer('feed_forward.down_proj', 'ffn_down', [width, feedForward]),
  ];
}

/** llama.cpp puts the text model's embedding of the break token after each row of patches. */
function matchBreakEmbedding(checkpoint: Checkpoint): readonly ModelTensor[] {
  const { text, textWidth } = readConfigs(checkpoint);
  const vocabulary = size(text, 'vocab_size', undefined, VOCABULARY_MAX);
  const row = { start: findBreakToken(checkpoint, vocabulary), rows: 1, stride: vocabulary };
  const embedding: Expected = {
    source: 'model.embed_tokens.weight',
    name: 'v.token_embd.img_break',
    shape: [vocabulary, textWidth],
    keepF32: true,
    convert: (tensor) => ({ ...cutOut(tensor, row), shape: [textWidth] }),
  };
  return matchTensors([embedding], checkpoint, [{ pattern: /./, reason: 'matched elsewhere' }])
    .tensors;
}

function findBreakToken({ tokenizer }: Checkpoint, vocabulary: number): number {
  const added = [tokenizer['added_tokens']].flat().filter(isJsonObject);
  const token = added.find(({ content }) => content === BREAK_TOKEN);
  if (token === undefined) {
    throw new FaultError(modelFaults.noEncoders, {
      why: `the tokenizer has no token ${BREAK_TOKEN}`,
      remedies: [step("copy tokenizer.json from the base model into the model's folder")],
    });
  }
  return new ConfigReader('tokenizer.json', token).integer('id', { min: 0, max: vocabulary - 1 });
}
