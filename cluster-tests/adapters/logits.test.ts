/** Adapters that PEFT and MLX-LM have written, against the logits of their own, unmerged models. */

import { existsSync, readdirSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { adapters } from './fixtures.ts';

const names = readdirSync(adapters).filter((name) =>
  existsSync(join(adapters, name, 'logits.json')),
);
const QUICK = ['llama-lora', 'gemma4-experts', 'qwen35-dora'];
// BF16 alone moves the logits by up to 0.02 of their length, and each adapter by at least 0.09.
const DISTANCE_MAX = 0.03;

interface Golden {
  readonly tokens: readonly number[];
  /** After the last token, for the last tokens of the vocabulary. */
  readonly logits: readonly number[];
}

describe.skipIf(whyNoOracle() !== undefined)('in llama.cpp', () => {
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  beforeAll(async () => {
    scratch = await makeScratch('adapter-logits');
  });
  afterAll(async () => {
    await oracle.close();
    await scratch.remove();
  });

  async function compare(name: string): Promise<void> {
    const folder = join(adapters, name);
    const golden: Golden = JSON.parse(await readFile(join(folder, 'logits.json'), 'utf8'));
    const model = join(scratch.path, `${name}.gguf`);
    await mustRunQuantd(['quantize', folder, '--type', 'BF16', '--mmproj', 'none', '--out', model]);
    const [rows = []] = await oracle.allLogits(model, [golden.tokens]);
    const logits = [...(rows.at(-1) ?? [])].slice(-golden.logits.length);
    const errors = golden.logits.map((logit, at) => logit - (logits[at] ?? Number.NaN));
    expect(Math.hypot(...errors) / Math.hypot(...golden.logits)).toBeLessThan(DISTANCE_MAX);
  }

  test.each(QUICK)('the BF16 file of %s has the logits of the trained model', compare);
  test.each(names.filter((name) => !QUICK.includes(name)))(
    'the BF16 file of %s has the logits of the trained model',
    { tags: 'long' },
    compare,
  );
});
