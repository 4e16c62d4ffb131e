/**
 * Goal: from the same text, a fine-tuned embedder gives the same vector in llama.cpp as in sentence-transformers.
 * Method: the tokens and vectors that sentence-transformers gave for edited fixtures.
 */

import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { openVariant, readVariants } from './variants.ts';

const oracle = openOracle({ threads: 1 });
afterAll(() => oracle.close());

test.skipIf(whyNoOracle() !== undefined).each(readVariants())(
  '$model with $title matches sentence-transformers',
  { tags: 'long' },
  async ({ model, edits, addedTokens, texts }) => {
    const scratch = await makeScratch('embedder-text');
    onTestFinished(scratch.remove);
    const source = await (await openVariant(model, edits, addedTokens)).write(scratch.path);
    const out = join(scratch.path, 'model.gguf');
    await mustRunQuantd(['convert', source, '--type', 'F32', '--out', out]);
    for (const { text, tokens, embedding } of texts) {
      const ids = await oracle.tokenize(out, [text]);
      expect(ids, text).toEqual([tokens]);
      const [vector = []] = await oracle.embed(out, ids, embedding.length);
      expect([...vector], text).toEqual(embedding.map((value) => expect.closeTo(value, 2)));
    }
  },
);
