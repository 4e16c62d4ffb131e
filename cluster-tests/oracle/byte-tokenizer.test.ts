/** @module-tag long */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openTextTokenizer } from '../../daemon/adapters/text/text-tokenizer.ts';
import { type Vocabulary, vocabularyOf } from '../../daemon/core/calibration/vocabulary.ts';
import type { KeyValue, MetadataValue } from '../../daemon/core/gguf/metadata.ts';
import { makeScratch } from '../support/quantd.ts';
import { mixedTexts } from '../support/texts/mixed-text.ts';
import { trickyTexts } from '../support/texts/tricky-texts.ts';
import { compareTokens } from './compare-tokens.ts';
import { openOracle, whyNoOracle } from './llama.ts';
import { writeVocabularyGguf } from './vocabulary-gguf.ts';

const TEXT_BYTES = 100_000;
const { SEED = '1' } = process.env;
const published = fileURLToPath(new URL('../../fixtures/published', import.meta.url));

/** One of each type, and one of SentencePiece; their vocabularies are the first pieces of the real ones. */
const models = [
  ...['smollm', 'llama3', 'qwen3', 'qwen35', 'gpt-oss', 'ministral3'],
  ...['lfm2', 'spark25', 'flint', 'mistral'],
];
/** llama.cpp itself dies of a word of 9000 letters with the rules of these. */
const hasNoLongWords = new Set(['gpt-oss', 'ministral3', 'spark25', 'flint']);

// Goal: text is measured with the ids that llama-imatrix would measure it with, for byte-level
// vocabularies. Method: libllama and our tokenizer cut the same texts by the keys that llama.cpp's
// own converter wrote, with special tokens parsed and not.
describe.skipIf(whyNoOracle() !== undefined)('byte-level tokenization of calibration text', () => {
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  beforeAll(async () => {
    scratch = await makeScratch('byte-tokenizer');
  });
  afterAll(async () => {
    await oracle.close();
    await scratch.remove();
  });

  test.each(models)('matches llama.cpp for %s', async (name) => {
    const keys = await readKeys(name);
    const model = join(scratch.path, `${name}.gguf`);
    await writeVocabularyGguf(model, keys);
    const vocabulary = read(keys);
    const specials = vocabulary.specials.map(({ text }) => text);
    const mixed = mixedTexts(Number(SEED), TEXT_BYTES, specials);
    const isShort = ({ length }: string): boolean => length < 1000;
    const hostile = hasNoLongWords.has(name) ? trickyTexts.filter(isShort) : trickyTexts;
    // One long text too: the others are shorter than a section.
    const texts = [...hostile, ...specials, ...mixed, mixed.join('')];
    const names = { id_to_token: (id: number) => vocabulary.tokens[id] };
    for (const parseSpecial of [false, true]) {
      const theirs = await oracle.tokenize(model, texts, { parseSpecial, addBos: false });
      const tokenizer = openTextTokenizer(vocabulary, { parseSpecial });
      const ours: number[][] = [];
      for (const text of texts) ours.push([...(await tokenizer.encode(text))]);
      const what = `parseSpecial=${parseSpecial} SEED=${SEED}`;
      expect(compareTokens(texts, theirs, ours, names), what).toEqual([]);
    }
    const [[first] = []] = await oracle.tokenize(model, ['a']);
    expect(first === vocabulary.bos, 'bos goes in front').toBe(vocabulary.bos !== undefined);
  });
});

interface Golden {
  readonly prompts: readonly {
    readonly text: string;
    readonly ids: readonly number[];
    readonly add_special_tokens: boolean;
  }[];
}

// llama.cpp and its publisher's program differ about mistral: published/families.test.ts.
test.each(models.slice(0, -1))("matches the publisher's tokenizer for %s", async (name) => {
  const golden = await readFile(join(published, name, 'golden.json'), 'utf8');
  const { prompts } = JSON.parse(golden) as Golden;
  const vocabulary = read(await readKeys(name));
  const tokenizer = openTextTokenizer(vocabulary, { parseSpecial: true });
  expect(prompts.length).toBeGreaterThan(2);
  for (const { text, ids, add_special_tokens: addsBos } of prompts) {
    const begin = addsBos && vocabulary.bos !== undefined ? [vocabulary.bos] : [];
    expect([...begin, ...(await tokenizer.encode(text))], text).toEqual(ids);
  }
});

function read(general: readonly KeyValue[]): Vocabulary {
  return vocabularyOf({ general, parameters: [], vocabulary: [] });
}

interface Listing {
  readonly keys: Readonly<Record<string, { readonly type: string; readonly value: unknown }>>;
}

/** The keys `tokenizer.*` that llama.cpp's converter wrote, from the listing of its GGUF. */
async function readKeys(name: string): Promise<KeyValue[]> {
  const file = join(published, name, 'official.json');
  const { keys } = JSON.parse(await readFile(file, 'utf8')) as Listing;
  return Object.entries(keys).flatMap(([key, { type, value }]) => {
    // Our llama.cpp is older than v1.1.0, and does not obey the scheme.
    if (!key.startsWith('tokenizer.') || key.endsWith('.prepend_scheme')) return [];
    const [of, array] = type.replace('str', 'string').split(' ').toReversed();
    const typed = array === undefined ? { type: of, value } : { type: 'array', of, value };
    return [{ key, value: typed as MetadataValue }];
  });
}
