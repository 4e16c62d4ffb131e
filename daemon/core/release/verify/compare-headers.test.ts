/** Goal: whoever reads that a header differs also reads in which keys. */

import { expect, test } from 'vitest';
import { layoutGguf } from '../../gguf/layout.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { type GgufFile, parseGguf } from '../../gguf/reader.ts';
import { otherKeys } from './compare-headers.ts';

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

test('lists differing keys regardless of their order', () => {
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
    'general.name',
    'general.version',
    'tokenizer.chat_template',
    'general.tag',
  ]);
});
