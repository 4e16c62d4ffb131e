/** What is said of heads of cards, right ones and wrong ones. */

import { expect, test } from 'vitest';
import { lintCard } from './lint-card.ts';

const right = {
  license: 'apache-2.0',
  base_model: ['google/gemma-4-26B-A4B-it'],
  base_model_relation: 'quantized',
  language: ['en', 'pt-BR', 'multilingual'],
  pipeline_tag: 'text-generation',
  library_name: 'gguf',
  tags: ['gguf'],
  extra_gated_prompt: 'anything',
};

test('accepts complete, valid front matter', () => {
  expect(lintCard(right)).toEqual([]);
});

test.each([
  [undefined, 'it has no front matter'],
  [null, 'it has no front matter'],
  ['text', 'not a YAML mapping'],
  [[1], 'not a YAML mapping'],
  [{ ...right, license: 'Apache 2.0' }, 'license'],
  [{ ...right, base_model: 'gemma' }, 'base_model'],
  [{ ...right, base_model: [] }, 'base_model'],
  [{ ...right, base_model_relation: 'copied' }, 'base_model_relation'],
  [{ ...right, language: 'English' }, 'language'],
  [{ ...right, tags: 'a,b'.split(',').concat('') }, 'tags'],
  [{ ...right, pipeline_tag: 3 }, 'pipeline_tag'],
])('flags the front matter %j: %s', (head, output) => {
  const found = lintCard(head);
  expect(found).toHaveLength(1);
  expect(found[0]?.severity).toBe('fault');
  expect(JSON.stringify(found)).toContain(output);
});

test('rejects a control character that only some YAML parsers accept', () => {
  const found = lintCard(right, 'extra_gated_prompt: "a\u009bb"');
  expect(found).toMatchObject([{ severity: 'fault', text: expect.stringContaining('\\u{9b}') }]);
  expect(lintCard(right, 'a: "é\\u009b"\r\n\tb: \u0085')).toEqual([]);
});

test('a missing value is a warning', () => {
  expect(lintCard({ ...right, license: 'other' })).toMatchObject([
    { severity: 'warning', key: 'license' },
  ]);
  expect(lintCard({}).map(({ severity, key }) => [severity, key])).toEqual([
    ['warning', 'license'],
    ['warning', 'base_model'],
    ['warning', 'pipeline_tag'],
    ['warning', 'tags'],
  ]);
});
