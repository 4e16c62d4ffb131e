/**
 * Tower shapes: checkpoints whose encoders have the shapes of the published models, all of them holes.
 *
 *   names of a tiny checkpoint + published sizes ──▶ writeEncoderShapes ──▶ a directory
 */

import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { readSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { writeShard } from '../support/checkpoints/safetensors.ts';
import { published } from './families.ts';

interface PublishedEncoders {
  readonly name: string;
  /** The tiny checkpoint of its kind. */
  readonly tiny: string;
  readonly text: number;
  readonly vision: Readonly<Record<string, number>>;
  /** Of the mmproj files that publishers offer, by type; and of their tensors with the list of them. */
  readonly bytes: Readonly<Record<string, readonly [number, number?]>>;
}

const small = { hidden_size: 768, intermediate_size: 3072, num_attention_heads: 12 };
const large = { hidden_size: 1152, intermediate_size: 4304, num_attention_heads: 16 };
const ofE = { tiny: 'gemma4-e-vision-audio', vision: { ...small, num_hidden_layers: 16 } };
const ofLarge = { tiny: 'gemma4-dense', vision: { ...large, num_hidden_layers: 27 } };
const AUDIO_LAYERS = 12;

export const publishedEncoders: readonly PublishedEncoders[] = [
  {
    ...{ name: 'gemma-4-E2B-it', text: 1536, ...ofE },
    bytes: {
      F16: [985_653_760, 985_652_236],
      BF16: [986_833_408, 986_831_884],
      F32: [1_903_027_008, 1_903_025_164],
    },
  },
  {
    ...{ name: 'gemma-4-E4B-it', text: 2560, ...ofE },
    bytes: {
      F16: [990_372_352, 990_370_828],
      BF16: [991_552_000, 991_550_476],
      F32: [1_912_464_192, 1_912_462_348],
    },
  },
  {
    ...{ name: 'gemma-4-26B-A4B-it', text: 2816, ...ofLarge },
    bytes: {
      F16: [1_193_058_528, 1_193_057_275],
      BF16: [1_194_828_000, 1_194_826_747],
      F32: [2_291_200_480, 2_291_198_971],
    },
  },
  {
    ...{ name: 'gemma-4-31B-it', text: 5376, ...ofLarge },
    bytes: {
      F16: [1_198_956_736, 1_198_955_515],
      BF16: [1_200_726_208, 1_200_724_987],
      F32: [2_302_996_960, 2_302_995_451],
      Q8_0: [809_541_728, 809_540_347],
    },
  },
  {
    ...{ name: 'gemma-4-12B-it', text: 3840, tiny: 'gemma4-unified' },
    vision: { mm_embed_dim: 3840, mm_posemb_size: 1120, patch_size: 16 },
    bytes: { BF16: [175_115_712] },
  },
];

export async function writeEncoderShapes(
  directory: string,
  model: PublishedEncoders,
): Promise<void> {
  await cp(join(published, model.tiny), directory, { recursive: true });
  const [configFile, weights] = [
    join(directory, 'config.json'),
    join(directory, 'model.safetensors'),
  ];
  const config = JSON.parse(await readFile(configFile, 'utf8'));
  config.text_config.hidden_size = model.text;
  Object.assign(config.vision_config, model.vision, { position_embedding_size: 10_240 });
  // The published sound encoder has the sizes that transformers takes by default.
  if (config.audio_config?.hidden_size !== undefined) config.audio_config = {};
  await writeFile(configFile, JSON.stringify(config));
  const tensors = readSafetensors(await readFile(weights)).tensors.flatMap(({ name, shape }) => {
    const own = {
      dtype: 'BF16' as const,
      mean: 0,
      deviation: 0,
      rough: false,
      shape: shapeOf(name, shape, model),
    };
    const [, encoder, layer] = /(vision|audio)_tower.*layers\.(\d+)\./.exec(name) ?? [];
    if (layer === undefined) return [{ ...own, name }];
    const count = encoder === 'audio' ? AUDIO_LAYERS : (model.vision['num_hidden_layers'] ?? 0);
    return Array.from({ length: layer === '0' ? count : 0 }, (_, n) => {
      return { ...own, name: name.replace('layers.0.', `layers.${n}.`) };
    });
  });
  await writeShard(weights, tensors);
}

/** Each length of the tiny checkpoint stands for one of the published model. */
function shapeOf(name: string, tiny: readonly number[], model: PublishedEncoders): number[] {
  const { text, vision } = model;
  const {
    hidden_size: width = 0,
    intermediate_size: wide,
    num_attention_heads: heads = 1,
  } = vision;
  const by = (lengths: Record<number, number | undefined>): number[] =>
    tiny.map((length) => lengths[length] ?? length);
  if (name.includes('language_model')) {
    // The hidden size is the columns of all but what leads back to it; heads may have 256 numbers too.
    const axis = /(o_proj|down_proj|\d\.per_layer_projection)\./.test(name) ? 0 : tiny.length - 1;
    const isHidden = (at: number) => at === axis && tiny[at] === 256;
    return /embed_tokens_per_layer|[qk]_norm/.test(name)
      ? [...tiny]
      : tiny.map((length, at) => (isHidden(at) ? text : length));
  }
  if (name.endsWith('pos_embedding')) return [1120, 2, 3840];
  if (model.tiny === 'gemma4-unified') return by({ 256: text, 64: 3840, 432: 6912 });
  if (name.endsWith('position_embedding_table')) return [2, 10_240, width];
  if (name.includes('vision'))
    return by({ 256: text, 32: width, 48: wide, 64: wide, 16: width / heads });
  if (name.includes('input_proj_linear')) return [1024, 1024];
  if (name.includes('subsample')) return by({ 4: 32 });
  const middle = name.includes('linear_start') ? 2048 : 1536;
  return by({ 256: text, 32: 1024, 128: 4096, 64: middle, 16: 128 });
}
