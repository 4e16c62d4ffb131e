/**
 * Goal: quantd does not run a GGUF that llama.cpp computes differently, and still makes its plain types.
 * Method: a key is set in a converted fixture, and libllama's logits show whether it matters.
 *
 * @module-tag long
 */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { parseGguf } from '../../daemon/core/gguf/reader.ts';
import { describeGguf } from '../../daemon/core/models/from-gguf/gguf-model.ts';
import { markUnappliedKey } from '../../daemon/core/models/from-gguf/unapplied-keys.ts';
import { type Oracle, openOracle, whyNoOracle } from '../oracle/llama.ts';
import { root } from '../support/built.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { sampleEvery } from '../support/soak.ts';

const TOKENS = [Array.from({ length: 24 }, (_, at) => (37 * at + 11) % 200)];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let files = 0;
const newPath = (): string => join(scratch.path, `${files++}.gguf`);
beforeAll(async () => {
  scratch = await makeScratch('unapplied-keys');
});
afterAll(() => scratch.remove());

async function convert(fixture: string): Promise<string> {
  const file = join(scratch.path, `${fixture}.gguf`);
  const source = join(root, 'fixtures/published', fixture);
  if (!existsSync(file)) await mustRunQuantd(['convert', source, '--type', 'F32', '--out', file]);
  return file;
}

async function withKeys(fixture: string, ...keys: string[]): Promise<string> {
  const file = newPath();
  const overrides = keys.flatMap((key) => ['--override-kv', key]);
  const source = await convert(fixture);
  await mustRunQuantd(['quantize', source, '--type', 'F32', ...overrides, '--out', file]);
  return file;
}

function findKey(file: string): string | undefined {
  const bytes = readFileSync(file);
  const parsed = parseGguf(file, bytes.length, bytes);
  if (parsed.kind !== 'gguf') expect.unreachable();
  return markUnappliedKey(describeGguf([{ file, gguf: parsed.gguf }])).unappliedKey;
}

describe.skipIf(whyNoOracle() !== undefined)('against llama.cpp', () => {
  let oracle: Oracle;
  beforeAll(() => {
    oracle = openOracle({ threads: 1 });
  });
  afterAll(() => oracle.close());

  test.each([
    ['llama3', 'llama.rope.scaling.attn_factor=float:3', true],
    ['llama3', 'llama.rope.scaling.attn_factor=float:1', false],
    ['qwen3', 'qwen3.rope.scaling.factor=float:4', true],
    ['qwen3', 'qwen3.rope.scaling.factor=float:1', false],
    ['qwen3', 'qwen3.rope.scale_linear=float:4', true],
    ['qwen3', 'qwen3.expert_gating_func=int:1', false],
    ['qwen3', 'qwen3.rope.dimension_count_swa=int:2', false],
    ['gemma3', 'gemma3.rope.dimension_count=int:4', true],
    ['gemma4-dense', 'gemma4.rope.dimension_count_swa=int:32', true],
    ['gpt-oss', 'gpt-oss.rope.freq_base_swa=float:3', true],
    ['gpt-oss', 'gpt-oss.attention.sliding_window_pattern=int:4', true],
    ['gpt-oss', 'gpt-oss.attention.sliding_window_pattern=int:2', false],
    ['granite', 'granite.rope.scaling.finetuned=bool:false', true],
    ['granite', 'granite.rope.scaling.finetuned=bool:true', false],
    ['lfm2', 'lfm2.attention.sliding_window=int:4', true],
    ['glm4-moe', 'glm4moe.expert_gating_func=int:1', true],
  ])('%s with %s', async (fixture, key, matters) => {
    const file = await withKeys(fixture, key);
    const [usual] = await oracle.logits(await convert(fixture), TOKENS);
    const [logits] = await oracle.logits(file, TOKENS);
    expect(String(logits) !== String(usual), 'whether the logits differ').toBe(matters);
    expect(findKey(file)).toBe(matters ? key.split('=')[0] : undefined);
  });
});

const checkpoints = readdirSync(join(root, 'fixtures/published')).filter((name) =>
  existsSync(join(root, 'fixtures/published', name, 'model.safetensors')),
);
test.each(sampleEvery(checkpoints, 8))('the conversion of %s has no such key', async (fixture) => {
  expect(findKey(await convert(fixture))).toBeUndefined();
});

describe('a GGUF with rotated weights', () => {
  const KEY = 'prism.hadamard.version';
  let plain: string;
  let rotated: string;
  beforeAll(async () => {
    plain = await convert('llama3');
    rotated = await withKeys('llama3', `${KEY}=int:1`);
  });

  test.each([
    ['--best', () => ['quantize', rotated, '--type', 'Q5_K_M', '--best', '--out', newPath()]],
    ['a mix', () => ['quantize', rotated, '--size', 'Q5_K_M', '--out', newPath()]],
    ['imatrix', () => ['imatrix', rotated, '--calibration', 'default', '--out', newPath()]],
    ['score, as the file', () => ['score', plain, rotated]],
    ['score, as the source', () => ['score', rotated, plain]],
    ['tune', () => ['tune', plain, rotated, '--out', newPath()]],
  ])('is refused by %s, which names the key', async (_, args) => {
    const { code, stderr } = await runQuantd(args());
    expect(code).not.toBe(0);
    expect(stderr).toContain(KEY);
  });

  test('keeps the key in a plain type, and in a release without scores', async () => {
    const out = newPath();
    await mustRunQuantd(['quantize', rotated, '--type', 'Q5_K_M', '--out', out]);
    expect(findKey(out)).toBe(KEY);
    const release = ['release', rotated, '--type', 'Q8_0', '--score-chunks', '1'];
    const { stdout } = await mustRunQuantd([...release, '--out', scratch.path, '--json']);
    expect(stdout).not.toContain('"type":"score"');
  });
});
