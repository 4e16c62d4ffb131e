/**
 * Goal: cutting a long text into sections changes none of the ids of a byte-level vocabulary.
 * Method: its words, found in the whole text at once, each cut for itself.
 */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { sampleCount } from '../../../cluster-tests/support/soak.ts';
import {
  revealingMerges,
  revealingTokens,
} from '../../../cluster-tests/support/texts/revealing-vocabulary.ts';
import type { TextRule, TextVocabulary } from '../../ports/index.ts';
import { preTokenizers } from './pre-tokenizers.ts';
import { openTextTokenizer } from './text-tokenizer.ts';

const special = 'a b- ';

const vocabulary = (rule: TextRule): TextVocabulary => ({
  rule,
  tokens: [special, ...revealingTokens],
  merges: revealingMerges,
  specials: [{ id: 0, text: special, always: true }],
});

const pieces = [
  ..."a B ß 漢 e\u0301 \u0301 1 ٣ a's B'll ' - / … \ufeff".split(' '),
  ...[' ', '  ', '\n', '\r\n', '\t', '\u0085', '\u00a0', ' \n ', special],
];
const texts = fc
  .array(fc.constantFrom(...pieces), { minLength: 1, maxLength: 60 })
  .map((parts) => parts.join(''));

const byteRules = Object.keys(preTokenizers) as (keyof typeof preTokenizers)[];

test.each(byteRules)(
  'splitting a long text into sections does not change its tokens: %s',
  async (rule) => {
    const tokenizer = openTextTokenizer(vocabulary(rule), { parseSpecial: false });
    const idsOf = async (text: string): Promise<number[]> => [...(await tokenizer.encode(text))];
    await fc.assert(
      fc.property(texts, fc.nat({ max: 12 }), async (text, length) => {
        // The first section ends within the text.
        const long = special.repeat(817) + 'b'.repeat(length) + text;
        const expected: number[] = [];
        for (const [index, part] of long.split(special).entries()) {
          if (index > 0) expected.push(0);
          const { first, word } = preTokenizers[rule];
          const words = (first ? part.split(first) : [part]).flatMap(
            (each) => each.match(word) ?? [],
          );
          for (const each of words) expected.push(...(await idsOf(each)));
        }
        expect(await idsOf(long)).toEqual(expected);
      }),
      { numRuns: sampleCount(300, 60) },
    );
  },
);

test('a long text without word boundaries is refused', async () => {
  const tokenizer = openTextTokenizer(vocabulary('qwen2'), { parseSpecial: false });
  await expect(tokenizer.encode('b'.repeat(70_000))).rejects.toThrow(/QD-8431.*70000 characters/);
  expect(await tokenizer.encode('b '.repeat(70_000))).toHaveLength(70_001);
});
