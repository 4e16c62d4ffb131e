/**
 * Goal: no setting of config.json is misread silently; what a GGUF cannot express is refused, and the rest is used.
 * Method: one value of a fixture's config is changed at a time. cluster-tests/published/ checks the fixtures themselves.
 */

import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { readCheckpoint } from '../../../../cluster-tests/damage/checkpoint-directory.ts';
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
])('%s: %s for %j', async (name, code, change) => {
  const checkpoint = await changed(name, change);
  expect(() => describeModel(checkpoint, 'x')).toThrow(
    expect.objectContaining({ kind: expect.objectContaining({ code }) }),
  );
});

test.each(['gemma3', 'phi3', 'phi4'])('no RoPE setting of %s is called ignored', async (name) => {
  const own: JsonObject = name === 'gemma3' ? { rope_local_base_freq: 500 } : {};
  expect(correctionNotices(await changed(name, own))).toEqual([]);
  expect(correctionNotices(await changed(name, { ...own, rope_ratio: 2 }))).toHaveLength(1);
});

test('the layers of Gemma 3 with a window have a base of their own, and no scaling', async () => {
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

test("Llama 3's expression in an inverted Split is the rule of Phi-4 and Granite 4", async () => {
  const { pre_tokenizer: steps } = stepsOfRule('llama-bpe');
  const text = JSON.stringify(steps).replace('"Isolated"', '"Removed","invert":true');
  const granite = await changed('granite');
  const tokenizer = { ...granite.tokenizer, pre_tokenizer: JSON.parse(text) as JsonObject };
  expect(keysOf({ ...granite, tokenizer })['tokenizer.ggml.pre']).toBe('dbrx');
  expect(keysOf(granite, 'gpt-2')['tokenizer.ggml.pre']).toBe('gpt-2');
});
