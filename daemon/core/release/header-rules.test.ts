/** Goal: whoever reads that a header was written by other rules also reads what they changed. */

import { expect, test } from 'vitest';
import { makeSmallRelease } from '../../../cluster-tests/support/small-release.ts';
import { layoutGguf } from '../gguf/layout.ts';
import type { KeyValue } from '../gguf/metadata.ts';
import { type GgufFile, parseGguf } from '../gguf/reader.ts';
import { otherHeaders, otherKeys } from './header-rules.ts';

const text = (key: string, value: string): KeyValue => ({ key, value: { type: 'string', value } });
const headerOf = (...metadata: KeyValue[]): GgufFile => {
  const { header, fileBytes } = layoutGguf({
    metadata: [text('general.architecture', 'gemma4'), ...metadata],
    tensors: [{ name: 'a', shape: [32], type: 'F32' }],
  });
  const parsed = parseGguf('x.gguf', fileBytes, header);
  if (parsed.kind !== 'gguf') throw new Error('a layout has its whole header');
  return parsed.gguf;
};

test('lists differing keys regardless of their order, tokenizer keys first', () => {
  const template = text('tokenizer.chat_template', 'a');
  const name = text('general.name', 'x');
  expect(otherKeys(headerOf(name, template), headerOf(template, name))).toEqual([]);
  const version: KeyValue = { key: 'general.version', value: { type: 'u32', value: 1 } };
  const found = headerOf(name, version, template);
  const planned = headerOf(
    text('general.tag', 'y'),
    text('tokenizer.chat_template', 'b'),
    text('general.version', ''),
  );
  expect(otherKeys(found, planned)).toEqual([
    'tokenizer.chat_template',
    'general.name',
    'general.version',
    'general.tag',
  ]);
});

test('a long list of differing keys is truncated', () => {
  const { lock } = makeSmallRelease().lock;
  const keys = Array.from({ length: 30 }, (_, index) => `general.${index}`);
  expect(otherHeaders(lock, 2, keys).detail.why).toMatch(/general\.11 and 18 more$/);
  expect(otherHeaders(lock, 2).detail.why).toBe(
    'quantd 0.1.0 wrote them by version 1 of the rules, this is 2',
  );
});
