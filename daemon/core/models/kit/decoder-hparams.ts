/**
 * The hyperparameters that most language models share, as rows (hparams.ts).
 *
 * A family spreads `decoder` into its own rows, and replaces those that differ.
 */

import { ConfigReader } from '../../checkpoint/config.ts';
import type { GgufMetadata } from '../gguf-facts.ts';
import { saysTied } from '../infer-config.ts';
import { u32 } from '../key-values.ts';
import {
  allButEvery,
  CONTEXT_MAX,
  derived,
  fixed,
  float,
  type Hparam,
  integer,
  LAYERS_MAX,
  type Names,
  refuse,
  type ValuesOf,
  WIDTH_MAX,
} from './hparams.ts';
import { rope } from './rope-hparams.ts';

export const HEADS_MAX: number = 2 ** 14;
export const HEAD_DIM_MAX: number = 2 ** 12;
const VOCABULARY_MAX = 2 ** 22;
const EXPERTS_MAX = 2 ** 12;
// The limit of the kernels; published models use up to 10.
const USED_MAX = 64;

export function readKvHeads(config: ConfigReader, name: string, heads: number, otherwise?: number) {
  const count = config.integer(name, { min: 1, max: heads, default: otherwise });
  if (heads % count !== 0) config.wrong(name, `${heads} query heads are not divisible by ${count}`);
  return count;
}

export function readHeadDim(config: ConfigReader, name: string, otherwise: number): number {
  const size = config.integer(name, { min: 2, max: HEAD_DIM_MAX, default: otherwise });
  if (size % 2 !== 0) config.wrong(name, `${size} is odd, but RoPE rotates pairs of dimensions`);
  return size;
}

const kvHeads: Hparam<number, { readonly heads: number }> = {
  read: (config, { heads }) => readKvHeads(config, 'num_key_value_heads', heads, heads),
  write: (count) => [u32('attention.head_count_kv', count)],
  readBack: (facts) => ({
    num_key_value_heads: facts.number(
      'attention.head_count_kv',
      facts.number('attention.head_count'),
    ),
  }),
};

interface HeadDimOptions {
  /** Hidden size / heads if absent. */
  readonly default?: number;
  /** Set if the family's config class in transformers has no `head_dim`: then a GGUF has it only if config.json does. */
  readonly isImplicit?: boolean;
}

export function headDim(
  options: HeadDimOptions = {},
): Hparam<number, { readonly hidden: number; readonly heads: number }> {
  return {
    read: (config, { hidden, heads }) => {
      if (!config.has('head_dim') && options.default === undefined && hidden % heads !== 0) {
        config.wrong('hidden_size', `${hidden} is not divisible by ${heads} heads`);
      }
      return readHeadDim(config, 'head_dim', options.default ?? hidden / heads);
    },
    write: (size, _, config) =>
      options.isImplicit && !config.has('head_dim')
        ? []
        : [u32('attention.key_length', size), u32('attention.value_length', size)],
    readBack: (facts) => ({ head_dim: facts.headDim }),
  };
}

export function epsilon(otherwise = 1e-6, name = 'rms_norm_eps'): Hparam<number> {
  // A larger value would hide the mean square; 0 could divide by zero.
  const range = { min: 1e-12, max: 0.1, default: otherwise };
  return float(name, 'attention.layer_norm_rms_epsilon', range);
}

const vocabulary: Hparam<number> = {
  read: (config) => config.integer('vocab_size', { min: 1, max: VOCABULARY_MAX }),
  readBack: (facts) => ({ vocab_size: facts.vocabulary }),
};

/** Whether the head is the embedding table. */
const tied: Hparam<boolean> = {
  read: (config) => config.boolean('tie_word_embeddings', { default: false }),
  readBack: (facts) => ({ tie_word_embeddings: !facts.has('output.weight') }),
};

/** In all Gemmas the default is true, and the root of config.json overrides the text model. */
export const gemmaTied: Hparam<boolean> = {
  ...tied,
  read: (config, _, checkpoint) => {
    const inText = config.boolean('tie_word_embeddings', { default: true });
    const root = new ConfigReader(config.file, checkpoint.config);
    return root.boolean('tie_word_embeddings', { default: inText });
  },
};

/** For a class with a default or a name of its own for this setting. */
export const tiedByClass: Hparam<boolean> = {
  ...tied,
  read: (_config, _h, { config }) => saysTied(config),
};

const feedForward: Hparam<number> = {
  ...integer('intermediate_size', 'feed_forward_length'),
  readBack: (facts) => ({
    // Files with experts in every layer may lack the key.
    intermediate_size: facts.number('feed_forward_length', hasExperts(facts) ? 1 : undefined),
  }),
};

export const hasExperts = (facts: GgufMetadata): boolean => facts.number('expert_count', 0) > 0;

/** The rows that even an unusual model has. */
export const sizes = {
  layers: integer('num_hidden_layers', 'block_count', { max: LAYERS_MAX }),
  context: integer('max_position_embeddings', 'context_length', { max: CONTEXT_MAX }),
  hidden: integer('hidden_size', 'embedding_length'),
  feedForward,
  vocabulary,
  heads: integer('num_attention_heads', 'attention.head_count', { max: HEADS_MAX }),
  kvHeads,
  epsilon: epsilon(),
  tied,
};

export const decoder = {
  activation: fixed('hidden_act', 'silu', 'it must be silu'),
  fullAttention: fixed(
    'use_sliding_window',
    false,
    'llama.cpp would use full attention in every layer',
  ),
  ...sizes,
  headDim: headDim(),
  rope: rope(),
};

export type Decoder = ValuesOf<typeof decoder>;

/** With the two keys that llama.cpp's converter adds for Llama and the families derived from it. */
export const llamaDecoder = {
  ...decoder,
  vocabularyKey: derived('vocab_size', (h: Pick<Decoder, 'vocabulary'>) => h.vocabulary),
  rotatedKey: derived('rope.dimension_count', (h: Pick<Decoder, 'headDim'>) => h.headDim),
};

/** Whether each layer has a sliding window, where llama.cpp assumes one in all but the last of every `interval`. */
export function slidingLayers(interval: number): Hparam<boolean[], { readonly layers: number }> {
  const why = `llama.cpp uses a sliding window in all layers but the last of every ${interval}`;
  const pattern = fixed(
    'sliding_window_pattern',
    interval,
    why,
    'attention.sliding_window_pattern',
  );
  return {
    read: (config, h, checkpoint) => {
      const usual = allButEvery(interval, h.layers);
      if (!config.has('layer_types')) pattern.read(config, h, checkpoint);
      const kinds = config.strings('layer_types', { lengthMax: h.layers, default: [] });
      const fits = kinds.every((kind, n) => kind === `${usual[n] ? 'sliding' : 'full'}_attention`);
      return fits ? usual : refuse(config, 'layer_types', why);
    },
    readBack: pattern.readBack,
  };
}

/** The number of experts, and of those that each token uses. @param min 0 if a model may have none */
export function expertCounts(name: Names, usedName = 'num_experts_per_tok', min = 1) {
  const ggufDefault = min === 0 ? 0 : undefined;
  const experts = integer(name, 'expert_count', { min, max: EXPERTS_MAX, ggufDefault });
  const expertsUsed: Hparam<number, { readonly experts: number }> = {
    ...integer(usedName, 'expert_used_count', { ggufDefault }),
    read: (config, h) =>
      h.experts === 0
        ? 0
        : config.integer(usedName, { min: 1, max: Math.min(h.experts, USED_MAX) }),
  };
  return { experts, expertsUsed };
}

/** Qwen's rows for experts in every layer. @param isNormalized the default of `norm_topk_prob` */
export function qwenExperts(isNormalized: boolean) {
  const everyLayer = 'every layer must have experts';
  const denseLayers: Hparam<void> = {
    read: (config) => {
      const range = { min: 0, max: WIDTH_MAX, lengthMax: LAYERS_MAX, default: [] };
      const name = 'mlp_only_layers';
      if (config.integers(name, range).length > 0) refuse(config, name, everyLayer);
    },
  };
  const normalized: Hparam<void> = {
    read: (config) => {
      if (config.boolean('norm_topk_prob', { default: isNormalized })) return;
      refuse(config, 'norm_topk_prob', 'llama.cpp normalizes the weights of the selected experts');
    },
    readBack: () => ({ norm_topk_prob: true }),
  };
  return {
    sparseStep: fixed('decoder_sparse_step', 1, everyLayer),
    denseLayers,
    normalized,
    ...expertCounts(['num_experts', 'num_local_experts']),
    expertWidth: integer('moe_intermediate_size', 'expert_feed_forward_length'),
  };
}
