/**
 * Goal: no setting of config.json is misread silently; what a GGUF cannot express is refused, and the rest is used.
 * Method: one value of a fixture's config is changed at a time. cluster-tests/published/ checks the fixtures themselves.
 */

import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { readCheckpoint } from '../../../../cluster-tests/damage/checkpoint-directory.ts';
import { recent } from '../../../../cluster-tests/published/families.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { isJsonObject } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import { correctionNotices } from '../corrections.ts';
import { describeModel, forwardOf } from '../families.ts';
import { stepsOfRule } from '../vocabulary/pre-tokenizer.ts';

async function changed(name: string, change: JsonObject = {}): Promise<Checkpoint> {
  const url = new URL(`../../../../fixtures/published/${name}`, import.meta.url);
  const checkpoint = await readCheckpoint(fileURLToPath(url));
  const { text_config: text } = checkpoint.config;
  const merged = isJsonObject(text) ? { text_config: { ...text, ...change } } : change;
  return { ...checkpoint, config: { ...checkpoint.config, ...merged } };
}

const keysOf = (checkpoint: Checkpoint, preTokenizer?: string): Record<string, unknown> => {
  const { parameters, vocabulary } = describeModel(checkpoint, 'x', { preTokenizer });
  return Object.fromEntries([...parameters, ...vocabulary].map((e) => [e.key, e.value.value]));
};

const linear = { rope_type: 'linear', factor: 8 };
const half = { partial_rotary_factor: 0.5 };
const yarn = { type: 'yarn', factor: 32, original_max_position_embeddings: 64 };

test.each<[string, string, JsonObject]>([
  ['gemma3', 'QD-2307', { query_pre_attn_scalar: 16 }],
  // llama.cpp takes the scale of the 27B for every model of 62 layers.
  ['gemma3', 'QD-2307', { num_hidden_layers: 62 }],
  ['gemma3', 'QD-2302', { num_hidden_layers: 62, query_pre_attn_scalar: 16 }],
  ['gemma3', 'QD-2307', { sliding_window_pattern: 4 }],
  ['gemma3', 'QD-2307', { layer_types: ['full_attention'] }],
  ['gemma3', 'QD-2307', { final_logit_softcapping: 30 }],
  ['gemma3', 'QD-2307', { attn_logit_softcapping: 50 }],
  ['gemma3', 'QD-2307', { use_bidirectional_attention: true }],
  ['gemma3', 'QD-2307', { rope_scaling: { rope_type: 'llama3', factor: 8 } }],
  ['gemma3', 'QD-2307', { rope_parameters: { full_attention: linear, sliding_attention: linear } }],
  ['phi3', 'QD-2307', { rope_scaling: linear }],
  ['phi3', 'QD-2206', { rope_scaling: { type: 'su', short_factor: [1], long_factor: [1] } }],
  ['phi4', 'QD-2206', { partial_rotary_factor: 1 }],
  ['granite', 'QD-2206', { logits_scaling: 0 }],
  ['granite-moe', 'QD-2304', { intermediate_size: 16 }],
  ['mixtral', 'QD-2304', { num_local_experts: 4 }],
  ['mixtral', 'QD-2206', { num_experts_per_tok: 9 }],
  ['glm4-moe', 'QD-2307', { scoring_func: 'softmax' }],
  ['glm4-moe', 'QD-2303', { use_qk_norm: false }],
  ['glm4-moe-lite', 'QD-2307', { mlp_layer_types: ['sparse', 'dense', 'sparse'] }],
  ['glm4-moe-lite', 'QD-2307', { rope_interleave: false }],
  ['glm4-moe-lite', 'QD-2307', { rope_scaling: linear }],
  ['glm-dsa', 'QD-2307', { indexer_types: ['shared', 'full', 'full'] }],
  ['glm-dsa', 'QD-2302', { indexer_types: null }],
  ['minimax-m2', 'QD-2307', { attn_type_list: [0, 1] }],
  ['minimax-m2', 'QD-2307', { qk_norm_type: 'per_head' }],
  ['minimax-m2', 'QD-2307', { sliding_window: 128 }],
  ['deepseek3', 'QD-2307', { topk_method: 'greedy' }],
  ['deepseek3', 'QD-2307', { num_hidden_layers: 27 }],
  ['deepseek3', 'QD-2307', { rope_scaling: yarn }],
  ['deepseek3', 'QD-2307', { rope_scaling: { ...yarn, mscale: 0.75, mscale_all_dim: 0.75 } }],
  ['deepseek3', 'QD-2206', { n_group: 5 }],
  ['deepseek3', 'QD-2206', { n_group: 6, topk_group: 1 }],
  ['deepseek4', 'QD-2307', { compress_ratios: [0, 4, 64, 4] }],
  ['deepseek4', 'QD-2307', { scoring_func: 'sigmoid' }],
  ['deepseek4', 'QD-2307', { rope_scaling: { ...yarn, beta_fast: 1 } }],
  ['deepseek4', 'QD-2206', { o_groups: 3 }],
  ['qwen4-exp', 'QD-2307', { ple_layer_ids: [1, 2] }],
  ['qwen4-exp', 'QD-2307', { output_gate_type: 'silu' }],
  ['qwen4-exp', 'QD-2206', { heads_per_ngram: 1 }],
  ['qwen4-moe', 'QD-2307', { output_gate_type: null }],
  ['qwen4-dense', 'QD-2307', { output_gate_type: null }],
  ['qwen4-moe', 'QD-2307', { ple_layer_ids: [4] }],
  ['qwen4-moe', 'QD-2303', { ple_layer_ids: [] }],
  ['qwen4-moe', 'QD-2307', { ple_embed_dim: 128 }],
  ['qwen4-moe', 'QD-2307', { norm_topk_prob: false }],
  ['qwen4-moe', 'QD-2307', { indexer_compress_ratio: 1 }],
  ['qwen4-dense', 'QD-2307', { indexer_compress_ratio: 3 }],
  ['lfm2', 'QD-2307', { conv_bias: true }],
  ['lfm2', 'QD-2307', { layer_types: ['conv', 'sliding_attention', 'conv'] }],
  ['lfm2', 'QD-2304', { block_auto_adjust_ff_dim: false }],
  ['lfm2', 'QD-2206', { conv_L_cache: 9 }],
  ['lfm2-moe', 'QD-2307', { norm_topk_prob: false }],
  ['lfm2-moe', 'QD-2307', { use_expert_bias: false }],
  ['lfm2-moe', 'QD-2307', { routed_scaling_factor: 2 }],
  ['lfm3', 'QD-2307', { layer_types: ['conv', 'full_attention', 'conv', 'full_attention'] }],
  ['lfm3', 'QD-2307', { use_attention_gate: false }],
  ['lfm3', 'QD-2307', { attention_bias: true }],
  ['lfm3', 'QD-2307', { conv_bias: true }],
  ['lfm3', 'QD-2307', { rope_scaling: linear }],
  ['lfm3', 'QD-2307', { rope_parameters: { full_attention: {}, sliding_attention: half } }],
  ['lfm3', 'QD-2303', { use_sandwich_norm: false }],
  ['nemotron3', 'QD-2307', { hybrid_override_pattern: 'M-M*E' }],
  ['nemotron3', 'QD-2307', { hybrid_override_pattern: 'MEMEE' }],
  ['nemotron35', 'QD-2307', { layers_block_type: ['mamba', 'mlp', 'mamba', 'attention', 'moe'] }],
  ['nemotron3', 'QD-2307', { mlp_hidden_act: 'silu' }],
  ['nemotron3', 'QD-2307', { time_step_limit: [0, 100] }],
  ['nemotron3', 'QD-2307', { time_step_limit: [0.1, { __float__: 'Infinity' }] }],
  ['nemotron3', 'QD-2307', { use_conv_bias: false }],
  ['nemotron3', 'QD-2307', { use_bias: true }],
  ['nemotron3', 'QD-2307', { mlp_bias: true }],
  ['nemotron3', 'QD-2307', { sliding_window: 128 }],
  ['nemotron3', 'QD-2206', { n_groups: 3 }],
  ['granite4-h', 'QD-2307', { mamba_proj_bias: true }],
  ['granite4-h', 'QD-2307', { mamba_conv_bias: false }],
  ['granite4-h', 'QD-2307', { time_step_limit: [0, 100] }],
  ['granite4-h', 'QD-2307', { layer_types: ['attention', 'attention', 'attention'] }],
  ['granite4-h', 'QD-2307', { mamba_expand: 1 }],
  ['granite4-h', 'QD-2206', { mamba_d_state: 512 }],
  ['muse-glimmer', 'QD-2307', { post_norm_eps: 1e-6 }],
  ['muse-glimmer', 'QD-2307', { layer_rope_theta: [5e5, 0, 5e5, 0] }],
  ['muse-glimmer', 'QD-2307', { layer_rope_theta: [5e5, 5e5, 5e5, 5e5] }],
  ['muse-glimmer', 'QD-2307', { hidden_activation: 'gelu' }],
  ['muse-glimmer', 'QD-2307', { rope_scaling: yarn }],
  ['spark25', 'QD-2307', { attention_bias: true }],
  ['spark25', 'QD-2307', { mlp_bias: true }],
  ['spark25', 'QD-2307', { hidden_act: 'silu' }],
  ['spark25', 'QD-2307', { headwise_attn_output_gate: false }],
  ['spark25', 'QD-2307', { gate_attn_act_mode: 'silu' }],
  ['qwen3-next', 'QD-2307', { norm_topk_prob: false }],
  ['qwen3-next', 'QD-2307', { mlp_only_layers: [0] }],
  ['qwen3-next', 'QD-2307', { decoder_sparse_step: 2 }],
  ['qwen3-vl-moe', 'QD-2304', { moe_intermediate_size: 32 }],
  ['qwen25-vl', 'QD-2307', { use_sliding_window: true }],
  ['flint', 'QD-2307', { mlp_only_layers: [1, 2] }],
  ['flint', 'QD-2307', { no_rope_layer_indices: [0] }],
  ['flint', 'QD-2307', { router_expert_bias: true }],
  ['flint', 'QD-2307', { scoring_func: 'softmax' }],
  ['glm5-next', 'QD-2206', { hc_mult: 2 }],
  ['glm5-next', 'QD-2307', { index_kpool_always_select_tail: false }],
  ['glm5-next', 'QD-2307', { linear_attn_config: { head_dim: 32, gate_lower_bound: null } }],
  ['glm5-next', 'QD-2307', { linear_attn_config: { head_dim: 32, num_heads: 2 } }],
  ['glm5-next', 'QD-2307', { qk_rope_head_dim: 16 }],
])('%s reports %s for %j', async (name, code, change) => {
  const checkpoint = await changed(name, change);
  expect(() => describeModel(checkpoint, 'x')).toThrow(
    expect.objectContaining({ kind: expect.objectContaining({ code }) }),
  );
});

test.each(['gemma3', 'phi3', 'phi4'])(
  'no RoPE setting of %s is reported as ignored',
  async (name) => {
    const own: JsonObject = name === 'gemma3' ? { rope_local_base_freq: 500 } : {};
    expect(correctionNotices(await changed(name, own))).toEqual([]);
    expect(correctionNotices(await changed(name, { ...own, rope_ratio: 2 }))).toHaveLength(1);
  },
);

test.each([
  ...['glm4-moe', 'minimax-m2', 'deepseek3', 'deepseek4', 'qwen4-exp'],
  ...recent.map(({ name }) => name).filter((name) => name !== 'flint'),
])('the settings of %s need no note', async (name) =>
  expect(correctionNotices(await changed(name))).toEqual([]),
);

test("the betas of Kimi K2 Instruct are written, but measured with llama.cpp's, and a note says so", async () => {
  const usual = { ...yarn, mscale: 1, mscale_all_dim: 1 };
  const checkpoint = await changed('kimi-k2', { rope_scaling: { ...usual, beta_fast: 1 } });
  expect(keysOf(checkpoint)['deepseek2.rope.scaling.yarn_beta_fast']).toBe(1);
  const other = await changed('kimi-k2', { rope_scaling: usual });
  expect(forwardOf(checkpoint).tables).toEqual(forwardOf(other).tables);
  expect(correctionNotices(checkpoint).join()).toMatch(/run it with --yarn-beta-fast 1,/);
  expect(correctionNotices(other).join()).not.toContain('beta');
});

test('the router of GLM-4.7-Flash is named although config.json does not name it', async () => {
  const keys = keysOf(await changed('glm4-moe-lite', { scoring_func: null }));
  expect(keys['deepseek2.expert_gating_func']).toBe(2);
});

test('the sliding-window layers of Gemma 3 have their own RoPE base and no scaling', async () => {
  const checkpoint = await changed('gemma3', { rope_local_base_freq: 500 });
  expect(keysOf(checkpoint)['gemma3.rope.freq_base_swa']).toBe(500);
  expect(forwardOf(checkpoint).tables).toEqual([
    { width: 32, base: 500 },
    { width: 32, base: 1e6, factors: new Float32Array(16).fill(8) },
  ]);
});

test('a Phi without LongRoPE has neither factors nor a magnitude', async () => {
  const checkpoint = await changed('phi3', { rope_scaling: null, sliding_window: null });
  expect(keysOf(checkpoint)).not.toHaveProperty(['phi3.rope.scaling.attn_factor']);
  expect(keysOf(checkpoint)['phi3.attention.sliding_window']).toBe(0);
  expect(describeModel(checkpoint, 'x').tensors[0]?.source.kind).toBe('checkpoint');
  expect(forwardOf(checkpoint).tables).toEqual([{ width: 32, base: 10_000 }]);
});

test("Llama 3's regex in an inverted Split is the pre-tokenizer of Phi-4 and Granite 4", async () => {
  const { pre_tokenizer: steps } = stepsOfRule('llama-bpe');
  const text = JSON.stringify(steps).replace('"Isolated"', '"Removed","invert":true');
  const granite = await changed('granite');
  const tokenizer = { ...granite.tokenizer, pre_tokenizer: JSON.parse(text) as JsonObject };
  expect(keysOf({ ...granite, tokenizer })['tokenizer.ggml.pre']).toBe('dbrx');
  expect(keysOf(granite, 'gpt-2')['tokenizer.ggml.pre']).toBe('gpt-2');
});

test('a note says that llama.cpp splits the words of Flint differently', async () => {
  expect(correctionNotices(await changed('flint'))).toEqual([expect.stringContaining('capital')]);
});

test('the first LFM2 models list only their layers with attention', async () => {
  const keys = keysOf(await changed('lfm2', { layer_types: null, full_attn_idxs: [1] }));
  expect(keys['lfm2.attention.head_count_kv']).toEqual([0, 2, 0]);
});

test('a dense Granite 4.0 states the width of its MLP, not that of its experts', async () => {
  const keys = keysOf(await changed('granite4', { intermediate_size: 32 }));
  expect(keys['granite.feed_forward_length']).toBe(256);
});

test('GLM-5.3-Flash is measured only in chunks that its indexer keeps whole', async () => {
  const { layers } = forwardOf(await changed('glm5-next', { index_topk: 64 }));
  expect(layers.map(({ positionsMax }) => positionsMax)).toEqual([undefined, undefined, 64]);
});
