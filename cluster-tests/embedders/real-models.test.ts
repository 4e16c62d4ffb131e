/**
 * Goal: published embedders convert by name, and their Q8_0 gives the vectors of the original.
 * Method: the converter's listing and the vectors of transformers. The soak adds the larger, multilingual model.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { differences, listGguf } from '../published/listing.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { isWithoutRealModel } from '../support/real-model.ts';
import { sampleCases } from '../support/soak.ts';
import { cosine, readGolden, readListing } from './fixtures.ts';

const SMALL = 'all-MiniLM-L6-v2';
const names = sampleCases([SMALL, 'paraphrase-multilingual-MiniLM-L12-v2'], [SMALL]);
const isSkipped = whyNoOracle() !== undefined || (await isWithoutRealModel('real embedders'));

test.skipIf(isSkipped).each(names)(
  '%s matches its listing and its golden vectors',
  async (name) => {
    const [oracle, scratch] = [openOracle(), await makeScratch('real-embedder')];
    onTestFinished(() => oracle.close().finally(scratch.remove));
    const args = [
      'quantize',
      `sentence-transformers/${name}`,
      '--type',
      'F16,Q8_0',
      '--out',
      scratch.path,
    ];
    await mustRunQuantd(args, { timeoutMs: 500_000 });
    const found = differences(
      await listGguf(join(scratch.path, `${name}-F16.gguf`)),
      readListing(name),
    );
    // quantd names a model after its repository, and the converter after config.json.
    expect(found.filter((line) => !/^general\.(?:name|organization):/.test(line))).toEqual([]);
    const golden = readGolden(name);
    const file = join(scratch.path, `${name}-Q8_0.gguf`);
    expect(
      await oracle.tokenize(
        file,
        golden.map(({ text = '' }) => text),
      ),
    ).toEqual(golden.map(({ tokens, tokens_llama_cpp = tokens }) => tokens_llama_cpp));
    const vectors = await oracle.embed(
      file,
      golden.map(({ tokens }) => tokens),
      384,
    );
    for (const [at, { text, embedding = [] }] of golden.entries()) {
      expect(cosine(embedding, vectors[at] ?? []), text).toBeGreaterThanOrEqual(0.999);
    }
  },
);
