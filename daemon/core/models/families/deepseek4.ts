/**
 * DeepSeek V4 Flash and Pro.
 *
 * A token has four residual streams. Attention sees a short window, and in most layers compressed blocks of all
 * earlier tokens. In the first layers a table gives each token its experts.
 */

import { ConfigReader } from '../../checkpoint/config.ts';
import type { Json } from '../../checkpoint/json.ts';
import { MTP_TENSOR } from '../../checkpoint/mtp.ts';
import { deepseekScales } from '../../checkpoint/normalize/large-mixtures.ts';
import { numberedProjections, type Spellings } from '../../checkpoint/normalize/saved-forms.ts';
import type { Register } from '../forward.ts';
import { f32, i32s } from '../key-values.ts';
import { compressedAttention } from '../kit/compressed-attention.ts';
import { decoder, headDim, sizes } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { embeddingRows, logits } from '../kit/ends.ts';
import { experts, mlp, scoredRouter } from '../kit/feed-forward.ts';
import {
  derived,
  fixed,
  type Hparam,
  integer,
  LAYERS_MAX,
  refuse,
  type ValuesOf,
} from '../kit/hparams.ts';
import {
  sinkhornConnection,
  sinkhornHead,
  sinkhornHparams,
  sinkhornSpellings,
  spreadStreams,
} from '../kit/hyper-connections.ts';
import { indexerHparams, measured } from '../kit/indexer.ts';
import { ropeDim } from '../kit/latent-hparams.ts';
import type { LayerBuilder } from '../kit/layer-builder.ts';
import { readKinds } from '../kit/layer-kinds.ts';
import { type Rope, readAngles, readBase, readRope, ropeType } from '../kit/rope-config.ts';
import { rope } from '../kit/rope-hparams.ts';
import { routedExperts, scoring, swigluLimit } from '../kit/scored-experts.ts';
import { chosenExperts, lookUpExperts } from '../kit/token-inputs.ts';

type Widths = Readonly<Record<'layers' | 'hidden' | 'streams' | 'headDim' | 'ropeDim', number>>;

/** Tokens in a block of the layers that have an indexer. */
const INDEXED = 4;
const RATIOS = [0, INDEXED, 128];

/** Tokens in a compressed block, for each layer and for the MTP layer; 0 for a layer with the window alone. */
const ratios: Hparam<readonly number[], Widths> = {
  read: (config, { layers }) => {
    const range = { min: 0, max: 128, lengthMin: layers, lengthMax: LAYERS_MAX };
    const list = config.integers('compress_ratios', range);
    if (list.every((ratio) => RATIOS.includes(ratio))) return list;
    return refuse(config, 'compress_ratios', `supported: ${RATIOS.join(', ')}`);
  },
  write: (list) => [i32s('attention.compress_ratios', list)],
  readBack: (facts) => ({ compress_ratios: facts.list('attention.compress_ratios').map(Number) }),
};

/** For the keys. Layers with the window alone use only its base. */
const statedRope: Hparam<Rope, Widths> = {
  ...rope(),
  read: (config, h) => {
    if (h.ropeDim > h.headDim)
      config.wrong('qk_rope_head_dim', `it is larger than head_dim, ${h.headDim}`);
    const { base, scaling, growth } = readRope(config, h.ropeDim, {});
    const isUsual =
      scaling?.type === 'yarn'
        ? scaling.betaFast === 32 && scaling.betaSlow === 1 && !scaling.logMultiplier && !growth
        : ropeType(config) === 'default';
    if (isUsual) return { base, scaling };
    return refuse(
      config,
      'rope_scaling',
      'this family supports yarn with the default betas and magnitude',
    );
  },
};

const COMPRESSED_BASE = 'attention.compress_rope_freq_base';

/** The frequencies of YaRN without its magnitude. */
const compressedRope: Hparam<Rope, Widths> = {
  read: (config, h) => {
    const { base, factors } = readAngles(
      config,
      readBase(config, 160_000, 'compress_rope_theta'),
      h.ropeDim,
    );
    return { base, factors };
  },
  write: ({ base }) => [f32(COMPRESSED_BASE, base)],
  readBack: (facts) => ({ compress_rope_theta: facts.number(COMPRESSED_BASE) }),
};

const outputGroups: Hparam<number, { readonly heads: number }> = {
  ...integer('o_groups', 'attention.output_group_count'),
  read: (config, { heads }) => {
    const count = config.integer('o_groups', { min: 1, max: heads });
    return heads % count === 0
      ? count
      : config.wrong('o_groups', `${heads} heads are not divisible by ${count}`);
  },
};

const { feedForward: _unused, ...others } = sizes;

const hparams = {
  activation: decoder.activation,
  ...others,
  ...routedExperts(1.5),
  ...indexerHparams(),
  ...{ ropeDim, rope: statedRope, compressedRope, ratios, limit: swigluLimit, outputGroups },
  kvHeads: integer('num_key_value_heads', 'attention.head_count_kv', { max: 1, default: 1 }),
  headDim: headDim({ default: 512 }),
  queryRank: integer('q_lora_rank', 'attention.q_lora_rank'),
  outputRank: integer('o_lora_rank', 'attention.output_lora_rank'),
  window: integer('sliding_window', 'attention.sliding_window', { default: 128 }),
  scoring: scoring('sqrtsoftplus'),
  groups: fixed('n_group', 1, 'llama.cpp has no groups of experts here'),
  hashLayers: integer('num_hash_layers', 'hash_layer_count', { min: 0, max: LAYERS_MAX }),
  ...sinkhornHparams,
  stateWidth: derived('embedding_length_out', (h: Widths) => h.streams * h.hidden),
};
type V4 = ValuesOf<typeof hparams>;

function indexer(l: LayerBuilder, h: V4, x: Register, queries: Register): void {
  const names = (source: string, name: string) =>
    [`attn.indexer.${source}`, `indexer${name}`] as const;
  const width = h.indexerDim;
  measured(l, queries, names('wq_b', '.attn_q_b'), h.indexerHeads * width);
  measured(l, x, names('weights_proj', '.proj'), h.indexerHeads);
  measured(l, x, names('compressor.wkv', '_compressor_kv'), 2 * width);
  measured(l, x, names('compressor.wgate', '_compressor_gate'), 2 * width);
  l.tensor(...names('compressor.ape', '_compressor_ape.weight'), [INDEXED, 2 * width], {
    keepF32: true,
  });
  l.normWeight(...names('compressor.norm', '_compressor_norm'), width);
  l.ops.limitPositions(h.indexerTopK * INDEXED);
}

const parts = { gate: 'w1', up: 'w3', down: 'w2' };
const each = (part: string) => ({ each: `ffn.experts.{E}.${part}.weight` });
const names = {
  router: 'ffn.gate',
  gateUp: 'ffn.experts.gate_up_proj',
  gate: each(parts.gate),
  up: each(parts.up),
  down: { ...each(parts.down), all: `ffn.experts.${parts.down}` },
};

function mixture(l: LayerBuilder, x: Register, h: V4, n: number): Register {
  const choice = n < h.hashLayers ? { chosen: chosenExperts(l, h, n) } : { bias: 'ffn.gate.bias' };
  const routing = scoredRouter(l, x, h, {
    source: names.router,
    scoring: 'sqrtsoftplus',
    keepF32: false,
    ...choice,
  });
  const routed = experts(l, x, routing, h, h.expertWidth, { names, limit: h.limit });
  const shared = {
    source: 'ffn.shared_experts',
    suffix: '_shexp',
    into: 'shared',
    limit: h.limit,
    parts,
  };
  l.ops.add(routed, routed, mlp(l, x, h.sharedExperts * h.expertWidth, shared));
  return routed;
}

const spellings: Spellings = {
  'embed.weight': 'embed_tokens.weight',
  'head.weight': 'lm_head.weight',
  'model.hc_head': 'hc_head',
  'hc_head.hc_fn': 'hc_head_fn',
  'hc_head.hc_base': 'hc_head_base',
  'hc_head.hc_scale': 'hc_head_scale',
  input_layernorm: 'attn_norm',
  post_attention_layernorm: 'ffn_norm',
  self_attn: 'attn',
  // What save_pretrained makes of kv_norm.
  'attn.norm': 'attn.kv_norm',
  sinks: 'attn_sink',
  q_a_proj: 'wq_a',
  q_a_norm: 'q_norm',
  q_b_proj: 'wq_b',
  kv_proj: 'wkv',
  o_a_proj: 'wo_a',
  o_b_proj: 'wo_b',
  'compressor.indexer.scorer': 'indexer',
  'compressor.indexer.wq_b': 'indexer.wq_b',
  'compressor.indexer': 'indexer.compressor',
  'compressor.gate_proj': 'compressor.wgate',
  'compressor.kv_norm': 'compressor.norm',
  position_bias: 'ape',
  mlp: 'ffn',
  e_score_correction_bias: 'bias',
  ...numberedProjections,
  ...sinkhornSpellings,
};

/** transformers 5 saves the kinds of layers by name, and RoPE for each kind. */
function publishedConfig(config: ConfigReader): ConfigReader {
  if (config.has('compress_ratios') || !config.has('compress_rates')) return config;
  const rates = { sliding_attention: 0, ...config.object('compress_rates').values };
  const isHashed = readKinds(config, { hash_moe: true, moe: false }, { key: 'mlp_layer_types' });
  const mtpLayers = config.integer('num_nextn_predict_layers', {
    min: 0,
    max: LAYERS_MAX,
    default: 0,
  });
  const ropes = config.object('rope_parameters');
  const compressed = ropes.object('compress');
  if (compressed.number('attention_factor', { default: 1 }) !== 1) {
    refuse(config, 'attention_factor', 'llama.cpp does not scale RoPE in this family');
  }
  const {
    attention_factor: _magnitude,
    partial_rotary_factor: _share,
    ...scaling
  } = compressed.values;
  return new ConfigReader(config.file, {
    ...config.values,
    compress_ratios: [
      ...readKinds<Json>(config, rates, {}),
      ...new Array<number>(mtpLayers).fill(0),
    ],
    num_hash_layers: isHashed.lastIndexOf(true) + 1,
    compress_rope_theta: readBase(compressed),
    rope_parameters: { ...scaling, rope_theta: readBase(ropes.object('main')) },
    // It repeats qk_rope_head_dim.
    partial_rotary_factor: null,
  });
}

export const deepseek4 = defineFamily({
  architecture: 'deepseek4',
  hasMxfp4Experts: true,
  classes: ['DeepseekV4ForCausalLM'],
  savedAs: { spellings, normalizers: [deepseekScales] },
  config: publishedConfig,
  hparams,
  embed(l, h) {
    spreadStreams(l, h, embeddingRows(l, h, 'embedded'));
    for (let n = 0; n < Math.min(h.hashLayers, h.layers); n++) {
      const shape = [h.vocabulary, h.expertsUsed];
      const table = l.tensor(
        `model.layers.${n}.ffn.gate.tid2eid`,
        `blk.${n}.ffn_gate_tid2eid.weight`,
        shape,
        { isInteger: true },
      );
      lookUpExperts(l, h, n, table);
    }
  },
  layer(l, h, n) {
    const ratio = h.ratios[n] ?? 0;
    sinkhornConnection(l, h, 'attn', (from) => {
      const x = l.norm('attn_norm', 'attn_norm', { from });
      return compressedAttention(l, x, h, {
        ratio,
        rope: ratio === 0 ? { base: h.rope.base } : h.compressedRope,
        indexer: (queries) => ratio === INDEXED && indexer(l, h, x, queries),
      });
    });
    sinkhornConnection(l, h, 'ffn', (from) =>
      mixture(l, l.norm('ffn_norm', 'ffn_norm', { from }), h, n),
    );
  },
  head: (l, h) =>
    logits(l, h, {
      input: () => l.norm('model.norm', 'output_norm', { from: sinkhornHead(l, h) }),
    }),
  leaveOut: () => [
    { pattern: MTP_TENSOR, reason: "llama.cpp's converter drops this MTP layer too" },
  ],
});
