/**
 * Goal: embedders and rerankers become the files that llama.cpp's tools make, and compute what their originals do.
 * Method: the converter's listings, llama-quantize's bytes, and the results of transformers.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { published } from '../published/families.ts';
import { differences, listGguf } from '../published/listing.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { readGolden, readListing } from './fixtures.ts';

const TINY = [
  'bert',
  'bert-reranker',
  'bert-unigram',
  'xlm-roberta',
  'xlm-roberta-reranker',
  'modernbert',
  'modernbert-reranker',
  'nomic-bert',
  'embeddinggemma',
];

const isWithoutOracle = whyNoOracle() !== undefined;
const oracle = openOracle({ threads: 1 });
let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('embedders');
});
afterAll(async () => {
  await oracle.close();
  await scratch.remove();
});

describe.each(TINY)('%s', (name) => {
  const source = join(published, name);
  const allow = name === 'bert-reranker' ? ['--allow', 'QD-2903'] : [];
  const pathOf = (type: string): string => join(scratch.path, `${name}-${type}.gguf`);
  beforeAll(async () => {
    await mustRunQuantd(['convert', source, ...allow, '--type', 'F16', '--out', pathOf('F16')]);
  });

  test('has the keys and tensors of its listing', async () => {
    const { keys, tensors } = readListing(name);
    // The converter leaves a reranker's pooling to the option --reranking.
    const rank = name.endsWith('reranker') && {
      [`${keys['general.architecture']?.value}.pooling_type`]: { type: 'u32', value: 4 },
    };
    expect(
      differences(await listGguf(pathOf('F16')), { keys: { ...keys, ...rank }, tensors }),
    ).toEqual([]);
  });

  test.skipIf(isWithoutOracle)('matches llama-quantize byte for byte', async () => {
    const stored = name.startsWith('modernbert') ? 'F16' : 'F32';
    await mustRunQuantd(['convert', source, ...allow, '--type', stored, '--out', pathOf('exact')]);
    await mustRunQuantd([
      'quantize',
      source,
      ...allow,
      '--type',
      'Q8_0,Q4_K_M',
      '--out',
      scratch.path,
    ]);
    for (const ftype of ['Q8_0', 'Q4_K_M'] as const) {
      await oracle.quantize({ input: pathOf('exact'), output: pathOf('theirs'), ftype });
      expect(differences(await listGguf(pathOf(ftype)), await listGguf(pathOf('theirs')))).toEqual(
        [],
      );
    }
  });

  test.skipIf(isWithoutOracle)('gives the golden tokens and values in llama.cpp', async () => {
    const golden = readGolden(name);
    expect(golden.length).toBeGreaterThan(3);
    for (const {
      text,
      tokens,
      tokens_llama_cpp = tokens,
      scores = [],
      embedding = scores,
    } of golden) {
      if (text !== undefined)
        expect(await oracle.tokenize(pathOf('F16'), [text]), text).toEqual([tokens_llama_cpp]);
      const [ours] = await oracle.embed(pathOf('F16'), [tokens], embedding.length);
      expect([...(ours ?? [])], text).toEqual(embedding.map((value) => expect.closeTo(value, 2)));
    }
  });
});
