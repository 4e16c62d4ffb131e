/**
 * Reads the values of config.json that most language models share.
 *
 *   config.json ──▶ readDecoderConfig ──▶ DecoderConfig ──▶ a family (llama.ts)
 *                                     └──▶ decoderParameters ──▶ `<architecture>.*` keys
 *
 * transformers 4 and 5 write the same values in different forms; both are read. Features that a GGUF cannot
 * express are rejected, since the file would load and produce garbage.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { modelFaults } from '../faults.ts';
import { bool, bools, f32, str, u32 } from '../key-values.ts';
import { type Rope, readRope } from './rope-config.ts';

// The largest published models have 126 layers, a hidden size of 16384 and 128 heads of 128. The limits allow
// models many times that size, and keep tables and products of a hostile config small.
export const LAYERS_MAX = 1024;
export const WIDTH_MAX: number = 2 ** 20;
const HEADS_MAX = 2 ** 14;
const HEAD_DIM_MAX = 2 ** 12;
const VOCABULARY_ROWS_MAX = 2 ** 22;
const CONTEXT_TOKENS_MAX = 2 ** 30;
// Published models have up to 512 experts, of which 10 are used; the kernels take no more than 64.
export const EXPERTS_MAX = 2 ** 12;
const USED_MAX = 64;

export interface DecoderConfig {
  readonly layers: number;
  readonly hidden: number;
  readonly vocabulary: number;
  readonly context: number;
  readonly heads: number;
  readonly kvHeads: number;
  readonly headDim: number;
  /** Whether a converted file states it. */
  readonly statesHeadDim: boolean;
  readonly feedForward: number;
  readonly epsilon: number;
  readonly rope: Rope;
  /** Whether each layer applies RoPE; if absent, all do. */
  readonly rotates?: readonly boolean[];
  /** Whether the head is the embedding table. */
  readonly tied: boolean;
  /** Experts that replace the one feed-forward part in every layer. */
  readonly moe?: MoeConfig;
}

export interface MoeConfig {
  readonly experts: number;
  /** Experts that each token uses. */
  readonly used: number;
  /** The intermediate size of an expert. */
  readonly width: number;
}

interface DecoderReading {
  readonly hasExperts?: boolean;
  /** The default without a value in config.json; otherwise hidden size / heads. */
  readonly headDim?: number;
  /** Whether transformers' own config of the family has no such value. */
  readonly lacksHeadDim?: boolean;
  readonly skipsRope?: boolean;
  /** The default of `partial_rotary_factor`, in a family that has it. */
  readonly rotatedShare?: number;
}

/** The values of the text model; multimodal models have a separate object for them. */
export function textConfig(config: JsonObject): JsonObject {
  const { text_config: text } = config;
  return isJsonObject(text) ? { ...config, ...text } : config;
}

/** @throws FaultError QD-2205, QD-2206 (values), QD-2307 (features that no GGUF can express) */
export function readDecoderConfig(
  root: JsonObject,
  {
    headDim: usualHeadDim,
    lacksHeadDim = false,
    skipsRope = false,
    hasExperts = false,
    rotatedShare,
  }: DecoderReading = {},
): DecoderConfig {
  const file = new ConfigReader('config.json', textConfig(root));
  rejectUnsupported(file);
  const hidden = file.integer('hidden_size', { min: 1, max: WIDTH_MAX });
  const heads = file.integer('num_attention_heads', { min: 1, max: HEADS_MAX });
  const kvHeads = file.integer('num_key_value_heads', { min: 1, max: heads, default: heads });
  if (heads % kvHeads !== 0) {
    file.wrong('num_key_value_heads', `${heads} query heads are not divisible by ${kvHeads}`);
  }
  if (!file.has('head_dim') && usualHeadDim === undefined && hidden % heads !== 0) {
    file.wrong('hidden_size', `${hidden} is not divisible by ${heads} heads`);
  }
  const headDim = file.integer('head_dim', {
    min: 2,
    max: HEAD_DIM_MAX,
    default: usualHeadDim ?? hidden / heads,
  });
  if (headDim % 2 !== 0) {
    file.wrong('head_dim', `${headDim} is odd, but RoPE rotates pairs of dimensions`);
  }
  const context = file.integer('max_position_embeddings', { min: 1, max: CONTEXT_TOKENS_MAX });
  const layers = file.integer('num_hidden_layers', { min: 1, max: LAYERS_MAX });
  return {
    layers,
    hidden,
    vocabulary: file.integer('vocab_size', { min: 1, max: VOCABULARY_ROWS_MAX }),
    context,
    heads,
    kvHeads,
    headDim,
    statesHeadDim: !lacksHeadDim || file.has('head_dim'),
    feedForward: file.integer('intermediate_size', { min: 1, max: WIDTH_MAX }),
    // A larger value would hide the mean square; 0 could divide by zero.
    epsilon: file.number('rms_norm_eps', { min: 1e-12, max: 0.1, default: 1e-6 }),
    rope: readRope(file, headDim, rotatedShare),
    tied: file.boolean('tie_word_embeddings', { default: false }),
    ...(skipsRope && { rotates: readRotating(file, layers) }),
    ...(hasExperts && { moe: readMoeConfig(file) }),
  };
}

/** Whatever a GGUF says, llama.cpp applies RoPE to all layers except every fourth. */
function readRotating(file: ConfigReader, layers: number): boolean[] {
  const withoutEvery = (interval: number): number[] =>
    Array.from({ length: layers }, (_, n) => Number((n + 1) % interval !== 0));
  const usual = withoutEvery(4);
  const key = 'no_rope_layers';
  const range = { min: 1, max: LAYERS_MAX };
  const interval = file.integer('no_rope_layer_interval', { ...range, default: 4 });
  // Despite the name, 1 means that the layer uses RoPE.
  const stated = file.integers(key, {
    min: 0,
    max: 1,
    lengthMax: LAYERS_MAX,
    default: withoutEvery(interval),
  });
  if (usual.some((rotates, n) => rotates !== stated[n])) {
    refuse(file, key, 'llama.cpp applies RoPE to all layers except every fourth');
  }
  return usual.map(Boolean);
}

function readMoeConfig(file: ConfigReader): MoeConfig {
  if (file.integer('decoder_sparse_step', { min: 0, max: LAYERS_MAX, default: 1 }) !== 1) {
    refuse(file, 'decoder_sparse_step', 'every layer must have experts');
  }
  if (
    file.integers('mlp_only_layers', {
      min: 0,
      max: LAYERS_MAX,
      lengthMax: LAYERS_MAX,
      default: [],
    }).length > 0
  ) {
    refuse(file, 'mlp_only_layers', 'every layer must have experts');
  }
  if (!file.boolean('norm_topk_prob', { default: false })) {
    refuse(file, 'norm_topk_prob', 'llama.cpp normalizes the weights of the selected experts');
  }
  // The names of transformers 5 and 4.
  const count = file.has('num_local_experts') ? 'num_local_experts' : 'num_experts';
  const experts = file.integer(count, { min: 1, max: EXPERTS_MAX });
  return {
    experts,
    used: file.integer('num_experts_per_tok', { min: 1, max: Math.min(experts, USED_MAX) }),
    width: file.integer('moe_intermediate_size', { min: 1, max: WIDTH_MAX }),
  };
}

export function refuse(file: Pick<ConfigReader, 'file'>, key: string, why: string): never {
  throw new FaultError(modelFaults.unsupportedConfig, { file: file.file, key, why });
}

function rejectUnsupported(file: ConfigReader): void {
  const activation = file.string('hidden_act', { default: 'silu' });
  if (activation !== 'silu') refuse(file, 'hidden_act', `it must be silu, not ${activation}`);
  const key = 'use_sliding_window';
  if (file.boolean(key, { default: false }))
    refuse(file, key, 'llama.cpp would use full attention in every layer');
}

function scalingKeys(architecture: string, { scaling }: Rope): KeyValue[] {
  if (scaling === undefined) return [];
  const key = (name: string): string => `${architecture}.rope.scaling.${name}`;
  const { type, factor } = scaling;
  const common = [str(key('type'), type), f32(key('factor'), factor)];
  if (type === 'linear') return common;
  return [
    ...common,
    u32(key('original_context_length'), scaling.positions),
    ...(scaling.rounds ? [] : [bool(key('yarn_truncate'), false)]),
    f32(key('yarn_beta_fast'), scaling.betaFast),
    f32(key('yarn_beta_slow'), scaling.betaSlow),
  ];
}

/** The keys of every such architecture, in the order of llama.cpp's own converter. */
export function decoderParameters(architecture: string, config: DecoderConfig): KeyValue[] {
  const key = (name: string): string => `${architecture}.${name}`;
  const { moe } = config;
  const headDim = config.statesHeadDim ? [config.headDim] : [];
  const ofExperts = (keys: (moe: MoeConfig) => KeyValue[]): KeyValue[] =>
    moe === undefined ? [] : keys(moe);
  return [
    u32(key('block_count'), config.layers),
    u32(key('context_length'), config.context),
    u32(key('embedding_length'), config.hidden),
    u32(key('feed_forward_length'), config.feedForward),
    u32(key('attention.head_count'), config.heads),
    u32(key('attention.head_count_kv'), config.kvHeads),
    ...scalingKeys(architecture, config.rope),
    f32(key('rope.freq_base'), config.rope.base),
    ...(config.rotates === undefined ? [] : [bools(key('attention.rope_pattern'), config.rotates)]),
    f32(key('attention.layer_norm_rms_epsilon'), config.epsilon),
    ...ofExperts(({ experts, used }) => [
      u32(key('expert_count'), experts),
      u32(key('expert_used_count'), used),
    ]),
    ...headDim.flatMap((size) => [
      u32(key('attention.key_length'), size),
      u32(key('attention.value_length'), size),
    ]),
    ...ofExperts(({ width }) => [u32(key('expert_feed_forward_length'), width)]),
  ];
}
