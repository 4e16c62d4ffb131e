import { expect, test } from 'vitest';
import { nearestRule } from './nearest-rule.ts';

const LETTERS = [...'abcdefghijklmnopqrstuvwxyz'];
const pairs = LETTERS.flatMap((first) => LETTERS.map((second) => first + second));
const words = [...pairs, ...pairs.flatMap((pair) => LETTERS.map((last) => pair + last))];
const mergeOf = (token: string): string => `${token.slice(0, -1)} ${token.at(-1)}`;
// का, a consonant with its vowel sign.
const SYLLABLE = 'à¤ķà¤¾';

test.each([
  ['gpt-2', ['12', 'toString']],
  ['smollm', ['toString']],
  ['gpt-4o', [';Ċ', '12']],
  ['tekken', [';Ċ']],
  ['llama-bpe', [';Ċ', '12', 'toString']],
  ['qwen2', [';Ċ', 'toString']],
  ['qwen35', [';Ċ', 'toString', SYLLABLE]],
])('%s is recognized by %j', (rule, telling) => {
  const tokens = [...words, ...telling];
  expect(nearestRule([...LETTERS, ...tokens], tokens.map(mergeOf))).toBe(rule);
});

test('a token without a merge asks for whole words', () => {
  expect(nearestRule(['a', 'b', 'ab', 'word'], ['a b'])).toBe('qwen4');
  expect(nearestRule(['a', 'b', 'ab'], ['a b'])).toBe('qwen35');
});
