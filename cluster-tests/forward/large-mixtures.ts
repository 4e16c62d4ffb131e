/**
 * Large mixtures: the tensors of the largest published models, by name, type and shape.
 *
 *   a tiny fixture's config + published sizes ──▶ Mixture ──▶ write-mixture.ts
 *
 * MTP layers and image towers are left out. Sizes are from descriptions of the models; none was compared with a
 * real checkpoint.
 */

import type { Values } from '../published/edited.ts';

/** INT4 and MXFP4 stand for a packed tensor with its scales, F8_E4M3 for one with its factors. */
export type Coding = 'BF16' | 'F32' | 'F8_E4M3' | 'INT4' | 'MXFP4';
export type Listed =
  | readonly [name: string, shape: readonly number[], coding?: Coding]
  /** I64; the integers repeat. */
  | readonly [name: string, shape: readonly number[], integers: readonly bigint[]];

export interface Mixture {
  readonly fixture: string;
  /** The key of config.json with the number of experts. */
  readonly expertsKey: string;
  readonly config: Values;
  /** Changes for a model with one layer of each frequent kind, and the share of each in the whole model. */
  readonly sample: { readonly config: Values; readonly shares: readonly number[] };
  readonly tensors: (config: Values) => Listed[];
}

const times = <Item>(length: number, make: (n: number) => readonly Item[]): Item[] =>
  Array.from({ length }, (_, n) => make(n)).flat();

const below = (prefix: string, tensors: readonly Listed[]): Listed[] =>
  tensors.map(([name, ...rest]) => [`${prefix}${name}`, ...rest] as Listed);

const PROJECTIONS = ['gate_proj', 'up_proj', 'down_proj'];

function mlp(hidden: number, width: number, coding: Coding, parts = PROJECTIONS): Listed[] {
  return parts.map((part, at) => [
    `${part}.weight`,
    at === 2 ? [hidden, width] : [width, hidden],
    coding,
  ]);
}

function indexer(c: Values): Listed[] {
  const { hidden_size: hidden, index_n_heads: heads, index_head_dim: width } = c;
  return [
    ['wq_b.weight', [heads * width, c['q_lora_rank']]],
    ['weights_proj.weight', [heads, hidden]],
    ['wk.weight', [width, hidden]],
    ['k_norm.weight', [width]],
    ['k_norm.bias', [width]],
  ];
}

const withLatentAttention =
  (prefix: string, coding: Coding, ofExperts = coding) =>
  (c: Values): Listed[] => {
    const { hidden_size: hidden, num_attention_heads: heads, n_routed_experts: experts } = c;
    const { q_lora_rank: query, kv_lora_rank: rank, moe_intermediate_size: width } = c;
    const { qk_nope_head_dim: nope, qk_rope_head_dim: rope, v_head_dim: value } = c;
    const attention: Listed[] = [
      ['q_a_proj.weight', [query, hidden], coding],
      ['q_a_layernorm.weight', [query]],
      ['q_b_proj.weight', [heads * (nope + rope), query], coding],
      ['kv_a_proj_with_mqa.weight', [rank + rope, hidden], coding],
      ['kv_a_layernorm.weight', [rank]],
      ['kv_b_proj.weight', [heads * (nope + value), rank], coding],
      ['o_proj.weight', [hidden, heads * value], coding],
      ...(c['index_n_heads'] ? below('indexer.', indexer(c)) : []),
    ];
    const sparse: Listed[] = [
      ['gate.weight', [experts, hidden]],
      ['gate.e_score_correction_bias', [experts], 'F32'],
      ...below('shared_experts.', mlp(hidden, width, coding)),
      ...times(experts, (e) => below(`experts.${e}.`, mlp(hidden, width, ofExperts))),
    ];
    const dense = mlp(hidden, c['intermediate_size'], coding);
    const layer = (n: number): Listed[] => [
      ['input_layernorm.weight', [hidden]],
      ['post_attention_layernorm.weight', [hidden]],
      ...below('self_attn.', attention),
      ...below('mlp.', n < c['first_k_dense_replace'] ? dense : sparse),
    ];
    return below(prefix, [
      ['model.embed_tokens.weight', [c['vocab_size'], hidden]],
      ...times(c['num_hidden_layers'], (n) => below(`model.layers.${n}.`, layer(n))),
      ['model.norm.weight', [hidden]],
      ['lm_head.weight', [c['vocab_size'], hidden]],
    ]);
  };

function deepseek4(c: Values): Listed[] {
  const { hidden_size: hidden, n_routed_experts: experts, num_experts_per_tok: used } = c;
  const { num_attention_heads: heads, head_dim: head, q_lora_rank: query, hc_mult: n } = c;
  const { o_groups: groups, o_lora_rank: rank, index_n_heads: indexHeads } = c;
  const expert = (coding: Coding) =>
    mlp(hidden, c['moe_intermediate_size'], coding, ['w1', 'w3', 'w2']);
  const connection = (part: string, rows: number, scales: number): Listed[] => [
    [`hc_${part}_fn`, [rows, n * hidden], 'F32'],
    [`hc_${part}_base`, [rows], 'F32'],
    [`hc_${part}_scale`, [scales], 'F32'],
  ];
  const compressor = (ratio: number, width: number): Listed[] => {
    const rows = ratio === 4 ? 2 * width : width;
    return below('compressor.', [
      ['wkv.weight', [rows, hidden]],
      ['wgate.weight', [rows, hidden]],
      ['ape', [ratio, rows], 'F32'],
      ['norm.weight', [width]],
    ]);
  };
  const indexing: Listed[] = [
    ...compressor(4, c['index_head_dim']),
    ['wq_b.weight', [indexHeads * c['index_head_dim'], query], 'F8_E4M3'],
    ['weights_proj.weight', [indexHeads, hidden]],
  ];
  const attention = (ratio: number): Listed[] => [
    ['attn_sink', [heads], 'F32'],
    ['wq_a.weight', [query, hidden], 'F8_E4M3'],
    ['q_norm.weight', [query]],
    ['wq_b.weight', [heads * head, query], 'F8_E4M3'],
    ['wkv.weight', [head, hidden], 'F8_E4M3'],
    ['kv_norm.weight', [head]],
    ['wo_a.weight', [groups * rank, (heads * head) / groups], 'F8_E4M3'],
    ['wo_b.weight', [hidden, groups * rank], 'F8_E4M3'],
    ...(ratio > 0 ? compressor(ratio, head) : []),
    ...(ratio === 4 ? below('indexer.', indexing) : []),
  ];
  const layer = (at: number): Listed[] => [
    ...['attn', 'ffn'].flatMap((part): Listed[] => [
      [`${part}_norm.weight`, [hidden]],
      ...connection(part, n * (2 + n), 3),
    ]),
    ...below('attn.', attention(c['compress_ratios'][at])),
    ['ffn.gate.weight', [experts, hidden]],
    at < c['num_hash_layers']
      ? ['ffn.gate.tid2eid', [c['vocab_size'], used], times(experts, (e) => [BigInt(e)])]
      : ['ffn.gate.bias', [experts], 'F32'],
    ...below('ffn.shared_experts.', expert('F8_E4M3')),
    ...times(experts, (e) => below(`ffn.experts.${e}.`, expert('MXFP4'))),
  ];
  return [
    ['embed.weight', [c['vocab_size'], hidden]],
    ...times(c['num_hidden_layers'], (at) => below(`layers.${at}.`, layer(at))),
    ...connection('head', n, 1),
    ['norm.weight', [hidden]],
    ['head.weight', [c['vocab_size'], hidden]],
  ];
}

function ngrams(c: Values): Listed[] {
  const { hidden_size: hidden, ple_embed_dim: width, split_ngram_parts: parts } = c;
  const [all, heads] = [c['hc_count'] * hidden, 2 * c['heads_per_ngram']];
  const size = BigInt(c['ngram_vocab_size_base']);
  const shard = [(heads * Number(size)) / parts, width / heads];
  return [
    ['key_proj.weight', [all, width]],
    ['value_proj.weight', [hidden, width]],
    ['conv1d.weight', [all, 1, c['ple_conv_kernel_size']]],
    ...['key', 'query', 'conv'].map((part): Listed => [`norm_${part}.weight`, [all]]),
    ...below('ple_embedding.', [
      ['layer_multipliers', [3], [20_671_884_807_473n, 15_802_545_555_965n, 2_908_590_553_205n]],
      ['ngram_heads_offsets', [heads], times(heads, (head) => [BigInt(head) * size])],
      ['ngram_heads_vocab_sizes', [heads], [size]],
      ...times(parts, (k): Listed[] => [[`ngram_embedding.shard_${k}.weight`, shard]]),
    ]),
  ];
}

function flashNext(c: Values): Listed[] {
  const { hidden_size: hidden, num_experts: experts, moe_intermediate_size: width } = c;
  const { linear_num_value_heads: valueHeads, linear_key_head_dim: state, head_dim: head } = c;
  const [all, values] = [c['hc_count'] * hidden, valueHeads * state];
  const channels = 2 * c['linear_num_key_heads'] * state + values;
  const [queries, keys] = [c['num_attention_heads'] * head, c['num_key_value_heads'] * head];
  const mixer: Listed[] = [
    ['hc_norm.weight', [all]],
    ['input_mix_weight_down.weight', [c['hc_lowrank'], all]],
    ['input_mix_weight_up.weight', [all, c['hc_lowrank']]],
  ];
  const connection: Listed[] = [...mixer, ['block_inject_weight.weight', [c['hc_count'], all]]];
  const linear = below('linear_attn.', [
    ['A_log', [valueHeads]],
    ['dt_bias', [valueHeads]],
    ['conv1d.weight', [channels, 1, c['linear_conv_kernel_dim']]],
    ['in_proj_a.weight', [valueHeads, hidden]],
    ['in_proj_b.weight', [valueHeads, hidden]],
    ['in_proj_qkv.weight', [channels, hidden]],
    ['in_proj_z.weight', [values, hidden]],
    ['norm.weight', [state]],
    ['out_proj.weight', [hidden, values]],
  ]);
  const index = c['indexer_head_dim'];
  const full = below('self_attn.', [
    ['q_proj.weight', [2 * queries, hidden]],
    ['k_proj.weight', [keys, hidden]],
    ['v_proj.weight', [keys, hidden]],
    ['o_proj.weight', [hidden, queries]],
    ['q_norm.weight', [head]],
    ['k_norm.weight', [head]],
    ['indexer.index_qk_proj.weight', [(c['indexer_n_heads'] + 1) * index, hidden]],
    ['indexer.q_layernorm.weight', [index]],
    ['indexer.k_layernorm.weight', [index]],
  ]);
  const layer = (n: number): Listed[] => [
    ...(c['ple_layer_ids'].includes(n + 1) ? below('ple.', ngrams(c)) : []),
    ...below('attn_hyper_connection.', connection),
    ...(c['layer_types'][n] === 'full_attention' ? full : linear),
    ...below('mlp_hyper_connection.', connection),
    ['mlp.gate.weight', [experts, hidden]],
    ['mlp.experts.gate_up_proj', [experts, 2 * width, hidden]],
    ['mlp.experts.down_proj', [experts, hidden, width]],
    ['mlp.shared_expert_gate.weight', [1, hidden]],
    ...below('mlp.shared_expert.', mlp(hidden, c['shared_expert_intermediate_size'], 'BF16')),
  ];
  return [
    ...below('model.language_model.', [
      ['embed_tokens.weight', [c['vocab_size'], hidden]],
      ...times(c['num_hidden_layers'], (n) => below(`layers.${n}.`, layer(n))),
      ...below('hyper_connection_mixer.', mixer),
    ]),
    ['lm_head.weight', [c['vocab_size'], hidden]],
  ];
}

const v3 = {
  ...{ num_hidden_layers: 61, first_k_dense_replace: 3, hidden_size: 7168, vocab_size: 129_280 },
  ...{ num_attention_heads: 128, num_key_value_heads: 128, q_lora_rank: 1536, kv_lora_rank: 512 },
  ...{ qk_nope_head_dim: 128, qk_rope_head_dim: 64, v_head_dim: 128, intermediate_size: 18_432 },
  ...{ n_routed_experts: 256, num_experts_per_tok: 8, moe_intermediate_size: 2048 },
  ...{ n_group: 8, topk_group: 4, num_nextn_predict_layers: 0 },
};
const ungrouped = { num_attention_heads: 64, num_key_value_heads: 64, n_group: 1, topk_group: 1 };
const oneLayer = { num_hidden_layers: 1, first_k_dense_replace: 0 };
const latent = {
  expertsKey: 'n_routed_experts',
  sample: { config: oneLayer, shares: [1] },
};
const [LINEAR, FULL] = ['linear_attention', 'full_attention'];

export const mixtures: Readonly<Record<string, Mixture>> = {
  'DeepSeek V3': {
    ...latent,
    fixture: 'deepseek3-fp8',
    config: v3,
    tensors: withLatentAttention('', 'F8_E4M3'),
  },
  'GLM-5': {
    ...latent,
    fixture: 'glm-dsa',
    config: {
      ...{ ...v3, ...ungrouped, num_hidden_layers: 78, hidden_size: 6144, vocab_size: 154_880 },
      ...{ q_lora_rank: 2048, qk_nope_head_dim: 192, qk_head_dim: 256, v_head_dim: 256 },
      ...{ index_n_heads: 32, index_head_dim: 128, index_topk: 2048, intermediate_size: 12_288 },
      ...{ indexer_types: undefined, mlp_layer_types: undefined, index_topk_freq: undefined },
      index_skip_topk_offset: undefined,
    },
    tensors: withLatentAttention('', 'BF16'),
  },
  'Kimi K2': {
    ...latent,
    fixture: 'kimi-k2',
    config: {
      ...v3,
      ...ungrouped,
      first_k_dense_replace: 1,
      n_routed_experts: 384,
      vocab_size: 163_840,
    },
    tensors: withLatentAttention('language_model.', 'BF16', 'INT4'),
  },
  'DeepSeek V4 Flash': {
    fixture: 'deepseek4',
    expertsKey: 'n_routed_experts',
    config: {
      ...{ num_hidden_layers: 43, num_hash_layers: 3, hidden_size: 4096, vocab_size: 129_280 },
      ...{ num_attention_heads: 64, head_dim: 512, qk_rope_head_dim: 64, q_lora_rank: 1024 },
      ...{ o_groups: 8, o_lora_rank: 1024, sliding_window: 128, swiglu_limit: 10 },
      ...{ n_routed_experts: 256, num_experts_per_tok: 6, moe_intermediate_size: 2048 },
      ...{ index_n_heads: 64, index_head_dim: 128, num_nextn_predict_layers: 0 },
      compress_ratios: times(43, (n) => [n < 2 ? 0 : n % 2 === 0 ? 4 : 128]),
    },
    sample: {
      config: { num_hidden_layers: 2, num_hash_layers: 0, compress_ratios: [4, 128] },
      shares: [0.5, 0.5],
    },
    tensors: deepseek4,
  },
  'Qwen3.8-Flash-Next': {
    fixture: 'qwen4-exp',
    expertsKey: 'num_experts',
    config: {
      ...{ num_hidden_layers: 48, hidden_size: 2560, vocab_size: 248_320, hc_lowrank: 320 },
      ...{ num_attention_heads: 24, num_key_value_heads: 2, head_dim: 256, indexer_budget: 2048 },
      ...{ linear_num_key_heads: 16, linear_num_value_heads: 48, mtp_num_hidden_layers: 0 },
      ...{ linear_key_head_dim: 128, linear_value_head_dim: 128, full_attention_interval: 4 },
      ...{ num_experts: 512, num_experts_per_tok: 10, moe_intermediate_size: 640 },
      ...{ shared_expert_intermediate_size: 640, indexer_n_heads: 4, indexer_head_dim: 128 },
      ...{ heads_per_ngram: 8, ple_embed_dim: 2560, split_ngram_parts: 128 },
      ngram_vocab_size_base: 20_000_000,
      layer_types: times(12, () => [LINEAR, LINEAR, LINEAR, FULL]),
    },
    sample: {
      config: {
        ...{ num_hidden_layers: 3, layer_types: [LINEAR, LINEAR, FULL] },
        ngram_vocab_size_base: 1024,
      },
      // The second has the n-grams.
      shares: [35 / 48, 1 / 48, 12 / 48],
    },
    tensors: flashNext,
  },
};
