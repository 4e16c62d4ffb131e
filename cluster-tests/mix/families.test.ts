/**
 * Goal: llama.cpp runs the `--best` file of every family, and agrees with its score.
 * Method: the logits of libllama, for the file as it is and widened to F32.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { models, published } from '../published/families.ts';
import { besideLlama, isFar, scoresOf } from '../score/llama-score.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';

const TEXT = { chunks: 2, ctx: 32 };
const SHORT = [`--chunks=${TEXT.chunks}`, `--ctx=${TEXT.ctx}`];
// Another fixture has the same layers.
const REPEATED = ['smollm', 'mistral', 'phi4', 'deepseek3-fp8', 'glm4-moe-lite', 'kimi-k2'];
const sources = models
  .filter(({ name }) => !REPEATED.includes(name))
  .map(({ name }) => join(published, name))
  .concat('fixtures/tiny-gemma4-e');
const usual = ['llama3', 'qwen35-moe', 'gpt-oss', 'deepseek3'].map((name) => join(published, name));
// Below this, the rounding of logits in binary32 is all that differs.
const NOISE = 1e-6;

describe.skipIf(whyNoOracle() !== undefined)(
  'a --best file runs in llama.cpp, with the divergence that quantd reports',
  () => {
    const oracle = openOracle({ threads: 1 });
    let scratch: Awaited<ReturnType<typeof makeScratch>>;
    beforeAll(async () => {
      scratch = await makeScratch('best-families');
    });
    afterAll(async () => {
      await oracle.close();
      await scratch.remove();
    });

    test.each(sampleCases(sources, usual).map((source) => [source.replace(/.*\//, ''), source]))(
      '%s',
      async (name, source) => {
        const file = (type: string): string => join(scratch.path, `${name}-${type}.gguf`);
        const quantize = ['quantize', source, '--name', name, '--out', scratch.path];
        await mustRunQuantd([...quantize, '--type=BF16']);
        await mustRunQuantd([...quantize, '--type=Q4_K_M', '--best', '--no-score', ...SHORT]);
        const best = file('Q4_K_M_MIXR');
        const [logits = []] = await oracle.allLogits(best, [[5, 6, 7, 8, 9, 10, 11, 12]]);
        expect(logits.map((row) => row.every(Number.isFinite))).toEqual(Array(8).fill(true));
        // One token that gets other experts outweighs all others of the short text.
        const text = name === 'glm5-next' ? { chunks: 8, ctx: 128 } : TEXT;
        const length = [`--chunks=${text.chunks}`, `--ctx=${text.ctx}`];
        const scored = await mustRunQuantd(['score', source, best, ...length, '--json']);
        const figures = await besideLlama(file('BF16'), scoresOf(parseEvents(scored)), text);
        const divergences = figures.filter(({ what }) => what.endsWith('all kld'));
        expect(divergences).toHaveLength(1);
        const far = divergences.filter(isFar);
        expect(far.filter(({ ours, theirs }) => !(Math.abs(ours - theirs) < NOISE))).toEqual([]);
      },
    );
  },
);
