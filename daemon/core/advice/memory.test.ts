/** The expected figures are those that `llama-fit-params -v` of llama.cpp b9222 prints, in MiB. */

import { expect, test } from 'vitest';
import type { KeyValue } from '../gguf/metadata.ts';
import { bools, i32s, u32 } from '../models/key-values.ts';
import {
  cacheBytes,
  checkpointBytes,
  contextOf,
  expertsOnCpu,
  memoryBytes,
  memoryOptions,
  onGpu,
  type Sized,
  type SizedFile,
} from './memory.ts';

const MIB = 1024 ** 2;

function modelOf(architecture: string, tokens: number, keys: readonly KeyValue[]): Sized {
  const source = { kind: 'generated', values: new Float32Array() } as const;
  return {
    shape: { architecture },
    general: keys.map(({ key, value }) => ({ key: `${architecture}.${key}`, value })),
    parameters: [],
    tensors: [{ name: 'token_embd.weight', shape: [1, tokens], keepF32: false, source }],
  };
}

const sizes = (layers: number, hidden: number, heads: number): KeyValue[] => [
  u32('block_count', layers),
  u32('embedding_length', hidden),
  u32('attention.head_count', heads),
];
const widths = (width: number, end = ''): KeyValue[] =>
  ['key', 'value'].map((name) => u32(`attention.${name}_length${end}`, width));
const sliding = Array.from({ length: 30 }, (_, layer) => layer % 6 < 5);

const models = {
  'SmolLM2 135M': modelOf('llama', 49_152, [
    ...sizes(30, 576, 9),
    u32('attention.head_count_kv', 3),
  ]),
  'SmolLM2 1.7B': modelOf('llama', 49_152, [...sizes(24, 2048, 32), u32('context_length', 8192)]),
  'Gemma 4 26B': modelOf('gemma4', 262_144, [
    ...sizes(30, 2816, 16),
    ...widths(512),
    ...widths(256, '_swa'),
    i32s(
      'attention.head_count_kv',
      sliding.map((slides) => (slides ? 8 : 2)),
    ),
    u32('attention.sliding_window', 1024),
    bools('attention.sliding_window_pattern', sliding),
  ]),
  'a tiny Gemma 4 that shares keys': modelOf('gemma4', 512, [
    ...sizes(4, 256, 1),
    ...widths(128),
    ...widths(64, '_swa'),
    u32('attention.sliding_window', 16),
    bools('attention.sliding_window_pattern', [true, false, true, false]),
    u32('attention.shared_kv_layers', 2),
  ]),
  'a tiny gpt-oss': modelOf('gpt-oss', 512, [
    ...sizes(2, 160, 1),
    ...widths(32),
    u32('attention.sliding_window', 16),
  ]),
};

test.each([
  ['SmolLM2 135M', 4096, 90, 196],
  ['SmolLM2 135M', 32_768, 720, 203],
  ['SmolLM2 1.7B', 4096, 768, 216],
  ['SmolLM2 1.7B', 32_768, 6144, 312],
  ['Gemma 4 26B', 4096, 380, 1076],
  ['Gemma 4 26B', 32_768, 940, 1076],
  ['a tiny Gemma 4 that shares keys', 32_768, 16.19, 201],
  ['a tiny gpt-oss', 4096, 0.59, 28],
] as const)(
  'estimates the KV cache and buffers of %s at %i tokens',
  (name, context, cache, buffers) => {
    expect(cacheBytes(models[name], context) / MIB).toBeCloseTo(cache, 2);
    const checkpoints = 2 * checkpointBytes(models[name], context);
    const spare =
      (memoryBytes(models[name], { bytes: 0, types: [] }, context) - checkpoints) / MIB -
      cache -
      buffers;
    expect(spare).toBeGreaterThan(0);
    expect(spare).toBeLessThan(120);
  },
);

// The sizes are those of "created context checkpoint" in the log of `llama-cli -lv 4`, less its list of positions.
test('a checkpoint holds the cache of the sliding layers, or the recurrent states', () => {
  const gemma = modelOf('gemma4', 640, [
    ...sizes(3, 256, 4),
    ...widths(128),
    ...widths(64, '_swa'),
    i32s('attention.head_count_kv', [2, 2, 1]),
    u32('attention.sliding_window', 16),
    bools('attention.sliding_window_pattern', [true, true, false]),
  ]);
  const ssm = { conv_kernel: 4, state_size: 64, group_count: 2, inner_size: 256 };
  const qwen = modelOf('qwen35', 512, [
    ...sizes(5, 256, 2),
    u32('nextn_predict_layers', 1),
    u32('full_attention_interval', 4),
    ...Object.entries(ssm).map(([key, value]) => u32(`ssm.${key}`, value)),
  ]);
  expect(checkpointBytes(gemma, 8192) / MIB).toBe(0.75);
  expect(checkpointBytes(qwen, 8192) / MIB).toBeCloseTo(0.205, 3);
  expect(checkpointBytes(models['SmolLM2 135M'], 8192)).toBe(0);
});

// One sequence of the published models, in binary32: the earlier inputs of each convolution, and the states.
test('layers without attention have a recurrent state in place of a KV cache', () => {
  const numbers = (keys: Record<string, number>) =>
    Object.entries(keys).map(([key, value]) => u32(key, value));
  const kvHeads = (...counts: number[]) => i32s('attention.head_count_kv', counts);
  const lfm = modelOf('lfm2', 512, [
    ...sizes(3, 2048, 32),
    kvHeads(0, 8, 0),
    u32('shortconv.l_cache', 3),
  ]);
  const nemotron = modelOf('nemotron_h_moe', 512, [
    ...[...sizes(3, 2688, 32), ...widths(128), kvHeads(0, 0, 2)],
    i32s('feed_forward_length', [0, 1856, 0]),
    ...numbers({
      'ssm.conv_kernel': 4,
      'ssm.state_size': 128,
      'ssm.group_count': 8,
      'ssm.inner_size': 4096,
    }),
  ]);
  const glm = modelOf('glm5-next', 512, [
    ...[...sizes(2, 4096, 64), ...widths(512), kvHeads(0, 1)],
    ...numbers({ 'ssm.conv_kernel': 4, 'kda.head_dim': 128, 'attention.key_length_mla': 256 }),
  ]);
  const all = [lfm, nemotron, glm];
  expect(all.map((model) => cacheBytes(model, 4096) / MIB)).toEqual([8, 4, 4]);
  expect(all.map((model) => checkpointBytes(model, 4096) / 1024)).toEqual([32, 2120, 4384]);
  for (const model of all) expect(memoryOptions(model, 4096).cli).toContain('--ctx-checkpoints');
});

test("the context is capped at the model's maximum, and a model without attention has no KV cache", () => {
  expect(contextOf(models['SmolLM2 1.7B'], 32_768)).toBe(8192);
  expect(cacheBytes(modelOf('mamba', 1, [u32('block_count', 2 ** 31)]), 4096)).toBe(0);
});

const EMPTY: SizedFile = { bytes: 0, types: [] };

test('latent attention has no V cache', () => {
  const deepseek = modelOf('deepseek2', 512, [
    ...sizes(3, 256, 2),
    u32('attention.head_count_kv', 1),
    u32('attention.key_length', 272),
    u32('attention.value_length', 256),
    u32('attention.key_length_mla', 48),
  ]);
  expect(cacheBytes(deepseek, 4096) / MIB).toBeCloseTo(6.38, 1);
});

/** A file with F16 tensors of these sizes in MiB, and the memory that it needs besides. */
function fileWith(mebibytes: Record<string, number>) {
  const base = models['SmolLM2 135M'];
  const [embedding] = base.tensors;
  const tensors = Object.entries(mebibytes).flatMap(([name, size]) =>
    embedding ? [{ ...embedding, name: `${name}.weight`, shape: [MIB / 2, size] }] : [],
  );
  const model = { ...base, tensors };
  const bytes = Object.values(mebibytes).reduce((sum, size) => sum + size * MIB, 0);
  const file: SizedFile = { bytes, types: tensors.map(({ name }) => [name, 'F16']) };
  const weightsIn = (memory: number, empty: number): number => (memory - empty) / MIB;
  const idle = onGpu(model, EMPTY, 4096);
  const split = expertsOnCpu(model, file, 4096) ?? onGpu(model, file, 4096);
  return {
    cpuOnly: weightsIn(memoryBytes(model, file, 4096), memoryBytes(model, EMPTY, 4096)),
    vram: weightsIn(split.gpuBytes, idle.gpuBytes),
    ram: weightsIn(split.cpuBytes, idle.cpuBytes),
  };
}

test('input tables and offloaded experts take no VRAM, and a lazily read table takes no memory', () => {
  expect(fileWith({ token_embd: 100, output: 200 })).toEqual({ cpuOnly: 300, vram: 200, ram: 100 });
  const tied = { token_embd: 100, per_layer_token_embd: 2000 };
  expect(fileWith(tied)).toEqual({ cpuOnly: 2100, vram: 100, ram: 2100 });
  const lazy = { token_embd: 100, per_layer_token_embd: 27_000, 'blk.0.ffn_up_exps': 500 };
  expect(fileWith(lazy)).toEqual({ cpuOnly: 600, vram: 100, ram: 600 });
});
