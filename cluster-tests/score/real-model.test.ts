/**
 * Goal: the scores of a real model's files are those that llama.cpp's logits give. A part of the soak.
 * Method: llama-score.ts, on all 16 chunks; prints the figures.
 */

import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { whyNoOracle } from '../oracle/llama.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';
import { besideLlama, isFar, scoresOf } from './llama-score.ts';

const timeoutMs = 3_600_000;
const isLeftOut = whyNoOracle() !== undefined || (await isWithoutRealModel('scores'));

test.skipIf(isLeftOut)(
  "a real model's Q4_K_M and Q3_K_M scores match llama.cpp's",
  { timeout: timeoutMs },
  async () => {
    const scratch = await makeScratch('real-score');
    onTestFinished(() => scratch.remove());
    const at = (type: string): string => join(scratch.path, `m-${type}.gguf`);
    const made = ['--type', 'BF16,Q4_K_M,Q3_K_M', '--name', 'm', '--out', scratch.path, '--solo'];
    await mustRunQuantd(['quantize', REAL_MODEL, ...made], { timeoutMs });
    const args = ['score', REAL_MODEL, at('Q4_K_M'), at('Q3_K_M'), '--solo', '--json'];
    const scores = scoresOf(parseEvents(await mustRunQuantd(args, { timeoutMs })));
    const figures = await besideLlama(at('BF16'), scores, { chunks: 16, ctx: 512 });
    console.table(figures);
    expect(figures).toHaveLength(2 * 7 * 5);
    expect(figures.filter(isFar)).toEqual([]);
  },
);
