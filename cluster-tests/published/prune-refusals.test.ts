/** Goal: the pruning of a checkpoint is refused with its reason. prune-layers.test.ts checks the reasons with llama.cpp. */

import { expect, test } from 'vitest';
import { openPublished } from './edited.ts';

async function prune(name: string, pruneLayers: readonly number[], options: object = {}) {
  const checkpoint = await openPublished(name);
  return await checkpoint.describe({ kind: 'quantize', overrideKv: [], pruneLayers, ...options });
}

test.each([
  ['lfm2', [1], 'no full-attention layer'],
  ['lfm2', [0, 2], 'no recurrent layer'],
  ['lfm3', [3], 'no sliding-window layer'],
  ['gemma4-e-unused-kv', [1], 'columns for every layer'],
  ['qwen4-exp', [0], 'n-gram table'],
  ['glm-dsa', [0, 1], 'no indexer'],
  ['glm-dsa', [1], 'layer 2 uses the indexer of layer 1'],
  ['inkling2', [1], 'blocks of a fixed length'],
  ['gemma3', [2], 'layer 5 would become layer 4'],
  ['gpt-oss', [0], 'full attention to layers 1, 3'],
  ['smollm3', [1], 'without RoPE to layers 3, 7'],
  ['qwen3-vl', [1], 'image features'],
  ['deepseek4', [1, 3], 'no layer with an indexer'],
])('for %s, refuses to prune layers %j', async (name, layers, why) => {
  await expect(prune(name, layers)).rejects.toThrow(new RegExp(`QD-3305.*${why}`, 's'));
});

test('with --compat, pruning layers that shift a pattern is a defect', async () => {
  const { notices } = await prune('gemma3', [2], { compat: 'llama-quantize' });
  expect(notices.join()).toMatch(/QD-2910.*layer 5 would become layer 4/);
});
