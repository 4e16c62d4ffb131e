/**
 * Goal: Gemma 4's own vocabulary of 262,144 tokens, as google publishes it, comes through a conversion.
 * Method: tokenizer.json is put together from what llama.cpp's own converter made of it; texts and a chat are
 * then cut by llama.cpp from our GGUF, by its recorded ids and by Hugging Face's tokenizer.
 *
 * @module-tag long
 */

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { brotliDecompressSync } from 'node:zlib';
import { Template } from '@huggingface/jinja';
import { Tokenizer } from '@huggingface/tokenizers';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { compareTokens } from '../oracle/compare-tokens.ts';
import { type GgufFile, readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { writeCheckpoint } from '../support/checkpoints/generate.ts';
import type { CheckpointSpec } from '../support/checkpoints/spec.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { mixedTexts } from '../support/texts/mixed-text.ts';

const published = fileURLToPath(
  new URL('../../fixtures/published/gemma-4-26B-A4B-it', import.meta.url),
);

/** As narrow as a model may be: nobody reads its weights. */
const small: Omit<CheckpointSpec, 'vocabulary'> = {
  ...{ name: 'gemma-4-26B-A4B-it', seed: 1, dtype: 'BF16', shards: 1, hidden: 32, layers: 'SF' },
  ...{ heads: 2, kvHeads: 1, globalKvHeads: 1, headDim: 16, globalHeadDim: 32 },
  ...{ keysAreValues: true, dense: 32 },
};

/** What turns text into the pieces of the vocabulary, as tokenizer.json has it. */
const rules = {
  normalizer: { type: 'Replace', pattern: { String: ' ' }, content: '▁' },
  pre_tokenizer: {
    ...{ type: 'Split', pattern: { String: ' ' }, behavior: 'MergedWithPrevious', invert: false },
  },
  post_processor: null,
  decoder: {
    type: 'Sequence',
    decoders: [
      { type: 'Replace', pattern: { String: '▁' }, content: ' ' },
      { type: 'ByteFallback' },
      { type: 'Fuse' },
    ],
  },
};
const TEXT_BYTES = 500_000;
const CONTROL = 3;
const USER_DEFINED = 4;

function tokenizerOf(values: ReadonlyMap<string, unknown>) {
  const tokens = values.get('tokenizer.ggml.tokens') as string[];
  const types = values.get('tokenizer.ggml.token_type') as number[];
  const merges = values.get('tokenizer.ggml.merges') as string[];
  const plain = { single_word: false, lstrip: false, rstrip: false, normalized: false };
  const added = tokens.flatMap((content, id) => {
    const isSpecial = [CONTROL, USER_DEFINED].includes(types[id] ?? 0);
    return isSpecial ? [{ id, content, ...plain, special: true }] : [];
  });
  const model = {
    ...{ type: 'BPE', unk_token: '<unk>', fuse_unk: true, byte_fallback: true },
    ignore_merges: false,
    vocab: Object.fromEntries(tokens.map((token, id) => [token, id])),
    merges: merges.map((merge) => merge.split(' ')),
  };
  return { version: '1.0', added_tokens: added, ...rules, model };
}

describe.skipIf(whyNoOracle() !== undefined)('the vocabulary of Gemma 4', () => {
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let official: GgufFile;
  let values: ReadonlyMap<string, unknown>;
  let reference: Tokenizer;
  let model: string;
  beforeAll(async () => {
    scratch = await makeScratch('gemma-vocabulary');
    const packed = await readFile(join(published, 'vocabulary.gguf.br'));
    const listing = join(scratch.path, 'official.gguf');
    await writeFile(listing, brotliDecompressSync(packed));
    official = await readGguf(listing);
    values = new Map(official.metadata.map(({ key, value }) => [key, value]));
    const tokenizer = tokenizerOf(values);
    const config = JSON.parse(await readFile(join(published, 'tokenizer_config.json'), 'utf8'));
    reference = new Tokenizer(tokenizer, config);
    const checkpoint = join(scratch.path, small.name);
    model = join(scratch.path, 'model.gguf');
    await writeCheckpoint(
      checkpoint,
      { ...small, vocabulary: Object.keys(tokenizer.model.vocab).length },
      {
        tokenizer,
        tokenizerConfig: config,
        chatTemplate: String(values.get('tokenizer.chat_template')),
      },
    );
    await mustRunQuantd(['convert', checkpoint, '--type', 'BF16', '--out', model]);
  }, 300_000);
  afterAll(async () => {
    await oracle.close();
    await scratch.remove();
  });

  test('has every key as llama.cpp’s own converter writes it', async () => {
    const ours = await readGguf(model);
    const ofTokenizer = ({ metadata }: GgufFile) =>
      metadata.filter(({ key }) => key.startsWith('tokenizer.'));
    expect(ofTokenizer(ours).map(({ key }) => key)).toEqual(
      ofTokenizer(official).map(({ key }) => key),
    );
    for (const { key, value } of ofTokenizer(ours)) {
      // Half a million merges: no list of differences is made of them.
      expect(JSON.stringify(value) === JSON.stringify(values.get(key)), key).toBe(true);
    }
  });

  test('tokenizes the recorded texts to the recorded ids', async () => {
    const texts = (await readFile(join(published, 'texts.inp'), 'utf8')).split(
      '\n__ggml_vocab_test__\n',
    );
    const lines = (await readFile(join(published, 'texts.out'), 'utf8')).split('\n');
    const ids = texts.map((_, index) =>
      (lines[index] ?? '')
        .split(' ')
        .filter((id) => id !== '')
        .map(Number),
    );
    expect(texts.length).toBe(46);
    expect(await oracle.tokenize(model, texts, { addBos: false })).toEqual(ids);
  });

  test('matches the published tokenizer on half a megabyte of mixed text', async () => {
    const { SEED = '1' } = process.env;
    const texts = mixedTexts(Number(SEED), TEXT_BYTES, ['<|turn>', '<turn|>', '<|channel>']);
    const ours = await oracle.tokenize(model, texts, { addBos: false });
    const theirs = texts.map((text) => reference.encode(text, { add_special_tokens: false }).ids);
    expect(compareTokens(texts, ours, theirs, reference), `SEED=${SEED}`).toEqual([]);
  });

  test('matches the published tokenizer on a chat', async () => {
    const template = new Template(String(values.get('tokenizer.chat_template')));
    const messages = [
      { role: 'system', content: 'Answer in one word.' },
      { role: 'user', content: 'What is the capital of France?' },
      { role: 'assistant', content: 'Paris' },
      { role: 'user', content: 'And of Peru?' },
    ];
    const text = template.render({ messages, bos_token: '<bos>', add_generation_prompt: true });
    expect(text).toContain('<|turn>user\n');
    const [ids] = await oracle.tokenize(model, [text], { addBos: false });
    expect(ids).toEqual(reference.encode(text, { add_special_tokens: false }).ids);
    // A marker of a turn is one token.
    expect(ids).toContain((values.get('tokenizer.ggml.tokens') as string[]).indexOf('<|turn>'));
  });
});
