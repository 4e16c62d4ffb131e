/**
 * Goal: llama.cpp runs a pruned file, or the pruning is refused before any work.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { makeScratch, runQuantd } from '../support/quantd.ts';
import { published } from './families.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('prune-layers');
  return scratch.remove;
});

async function prune(name: string, layers: string) {
  const out = join(scratch.path, `${name}-${layers}.gguf`);
  const run = await runQuantd([
    'quantize',
    join(published, name),
    '--type=Q8_0',
    `--prune-layers=${layers}`,
    '--out',
    out,
  ]);
  return { ...run, out };
}

describe.skipIf(whyNoOracle() !== undefined)('llama.cpp', () => {
  const oracle = openOracle({ threads: 1 });
  afterAll(() => oracle.close());

  test.each([
    ['lfm2', '2'],
    ['lfm2-moe', '0'],
    ['nemotron35', '0,1'],
    ['granite4-h', '0'],
    ['muse-glimmer', '1'],
    ['deepseek4', '0'],
    ['glm-dsa', '1'],
    ['glm5-next', '0'],
    ['gemma4-dense', '0'],
  ])('runs %s without layers %s', async (name, layers) => {
    const { code, stderr, out } = await prune(name, layers);
    expect(code, stderr).toBe(0);
    const [logits] = await oracle.logits(out, [[5, 16, 27]]);
    expect(logits?.every(Number.isFinite)).toBe(true);
  });
});

test.each([
  ['lfm2', '1', 'no full-attention layer'],
  ['lfm2', '0,2', 'no recurrent layer'],
  ['lfm3', '3', 'no sliding-window layer'],
  ['gemma4-e-unused-kv', '1', 'columns for every layer'],
  ['qwen4-exp', '0', 'n-gram table'],
  ['glm-dsa', '0,1', 'no indexer'],
  ['inkling2', '1', 'blocks of a fixed length'],
])('%s without layers %s is refused', async (name, layers, why) => {
  expect((await prune(name, layers)).stderr).toMatch(new RegExp(`QD-3305.*${why}`, 's'));
});
