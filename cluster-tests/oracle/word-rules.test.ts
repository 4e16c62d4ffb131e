/**
 * Goal: texts are cut into words as llama.cpp does it, whatever Unicode this Node has, by every name
 * that a rule has. Method: a vocabulary whose ids tell where a word ends, and characters from each end
 * of every range of letters, marks, digits, blanks and what is none of them.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openTextTokenizer } from '../../daemon/adapters/text/text-tokenizer.ts';
import { byteRules } from '../../daemon/core/calibration/text-rules.ts';
import { vocabularyOf } from '../../daemon/core/calibration/vocabulary.ts';
import type { KeyValue } from '../../daemon/core/gguf/metadata.ts';
import { makeScratch } from '../support/quantd.ts';
import { mixedTexts } from '../support/texts/mixed-text.ts';
import { revealingMerges, revealingTokens } from '../support/texts/revealing-vocabulary.ts';
import { trickyTexts } from '../support/texts/tricky-texts.ts';
import { compareTokens } from './compare-tokens.ts';
import { openOracle, whyNoOracle } from './llama.ts';
import { writeVocabularyGguf } from './vocabulary-gguf.ts';

const { SEED = '1' } = process.env;
/** llama.cpp itself dies of words of some thousand letters by some rules. */
const WORD_MAX = 1000;
const EDGES_OF_TEXT = 50;

describe.skipIf(whyNoOracle() !== undefined)('pre-tokenization', () => {
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let edges: readonly string[];
  beforeAll(async () => {
    edges = edgeTexts();
    scratch = await makeScratch('word-rules');
  });
  afterAll(async () => {
    await oracle.close();
    await scratch.remove();
  });

  test.for([...byteRules.keys()])('matches llama.cpp for %s', async (name, { skip }) => {
    if (['inkling2', 'qwen4'].includes(name)) {
      console.log(`${name}: skipped, because our llama.cpp does not know this pre-tokenizer`);
      skip();
    }
    const model = join(scratch.path, `${name}.gguf`);
    const keys = keysOf(name);
    await writeVocabularyGguf(model, keys);
    const hostile = trickyTexts.filter(({ length }) => length < WORD_MAX);
    const texts = [
      'whole',
      "aA Aa's a中a'S 中1",
      ...hostile,
      ...mixedTexts(Number(SEED), 20_000, ['<s>']),
    ];
    // Another name of a rule has the same characters.
    if (byteRules.get(name) === name) texts.push(...edges);
    const vocabulary = vocabularyOf({ general: keys, parameters: [], vocabulary: [] });
    const tokenizer = openTextTokenizer(vocabulary, { parseSpecial: false });
    const ours: number[][] = [];
    for (const text of texts) ours.push([...(await tokenizer.encode(text))]);
    const theirs = await oracle.tokenize(model, texts, { addBos: false });
    const names = { id_to_token: (id: number) => vocabulary.tokens[id] };
    expect(compareTokens(texts, theirs, ours, names), `SEED=${SEED}`).toEqual([]);
    const [[first] = []] = await oracle.tokenize(model, ['b']);
    expect(first === vocabulary.bos, 'bos goes in front').toBe(vocabulary.bos !== undefined);
  });
});

function keysOf(pre: string): KeyValue[] {
  const texts = (value: readonly string[]) => ({ type: 'array', of: 'string', value }) as const;
  const types = revealingTokens.map(() => 1);
  return [
    { key: 'tokenizer.ggml.model', value: { type: 'string', value: 'gpt2' } },
    { key: 'tokenizer.ggml.pre', value: { type: 'string', value: pre } },
    { key: 'tokenizer.ggml.tokens', value: texts(revealingTokens) },
    { key: 'tokenizer.ggml.token_type', value: { type: 'array', of: 'i32', value: types } },
    { key: 'tokenizer.ggml.merges', value: texts(revealingMerges) },
    { key: 'tokenizer.ggml.bos_token_id', value: { type: 'u32', value: 0 } },
  ];
}

/** Characters beside all that a word may begin or end with. */
function edgeTexts(): string[] {
  const kinds = [/\p{Lu}/u, /\p{L}/u, /\p{M}/u, /\p{N}/u, /\s/u, /[\p{P}\p{S}]/u, /\p{Cn}/u];
  const kindOf = (character: string): number => kinds.findIndex((kind) => kind.test(character));
  const edges: string[] = [];
  let before = '';
  let kind = -1;
  for (let code = 1; code <= 0x10ffff; code++) {
    // Halves of a pair are no characters.
    if (code >= 0xd800 && code < 0xe000) continue;
    const character = String.fromCodePoint(code);
    const next = kindOf(character);
    if (next !== kind) edges.push(before, character);
    [before, kind] = [character, next];
  }
  const texts = edges.map((edge) => `a${edge}a 1${edge}1!${edge}! ${edge} \n${edge}\n`);
  // llama.cpp reads some rules anew for each text.
  return Array.from({ length: Math.ceil(texts.length / EDGES_OF_TEXT) }, (_, index) =>
    texts.slice(index * EDGES_OF_TEXT, (index + 1) * EDGES_OF_TEXT).join(''),
  );
}
