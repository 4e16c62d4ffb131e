/**
 * Goal: a tokenizer that transformers 5 has saved again gives the vocabulary of the original, and no run begins
 * with a vocabulary on which llama.cpp aborts.
 * Method: the changes that transformers 5.27.1 made to every published tokenizer, with each of three classes.
 *
 * @module-tag long
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import type { Model } from '../../daemon/core/models/family.ts';
import { str, strings } from '../../daemon/core/models/key-values.ts';
import { checkVocabulary } from '../../daemon/core/models/vocabulary/check-vocabulary.ts';
import { type Edited, openPublished, type Values } from './edited.ts';
import { published } from './families.ts';

const classes: Values = JSON.parse(
  await readFile(join(published, '../resaved-tokenizers.json'), 'utf8'),
);

async function resaved(name: string, className: string): Promise<Edited> {
  const { steps, model, models } = classes[className];
  const { own, config, added = [] } = models[name];
  const edited = await openPublished(name);
  edited.edit('tokenizer.json', (values) => ({
    ...values,
    ...steps,
    ...own,
    model: { ...values['model'], ...model },
    added_tokens: [...values['added_tokens'], ...added],
  }));
  edited.edit('tokenizer_config.json', (values) => ({
    ...values,
    ...config,
    tokenizer_class: className,
  }));
  return edited;
}

/** A byte-level vocabulary gets no space in front, whether or not a key says so. */
function vocabularyOf({ vocabulary }: Model): Record<string, unknown> {
  const keys = Object.fromEntries(vocabulary.map(({ key, value }) => [key, value.value]));
  const isByteLevel = keys['tokenizer.ggml.model'] === 'gpt2';
  return isByteLevel ? { 'tokenizer.ggml.add_space_prefix': false, ...keys } : keys;
}

describe.each(Object.keys(classes))('saved with %s,', (className) => {
  test.each(Object.keys(classes[className].models))(
    '%s keeps its original vocabulary',
    async (name) => {
      const original = await (await openPublished(name)).describe();
      const { model, notices } = await (await resaved(name, className)).describe();
      expect(vocabularyOf(model)).toEqual(vocabularyOf(original.model));
      const ownClass = /^(?:qwen[23](?:-moe)? Qwen2|mistral Llama)/.test(`${name} ${className}`);
      expect(notices.filter((text) => text.includes('transformers 5'))).toHaveLength(
        ownClass ? 0 : 1,
      );
      expect(original.notices.join()).not.toMatch(/tokenizer|vocabulary/);
    },
  );
});

async function ofUnknownFamily(className: string): Promise<Edited> {
  const edited = await resaved('llama3', className);
  const text = JSON.stringify(edited.json('tokenizer.json'));
  edited.text('tokenizer.json', text.replaceAll('reserved_special_token', 'spare'));
  return edited;
}

test("a byte-level vocabulary of an unknown family needs the base model's tokenizer.json", async () => {
  const refused = (await ofUnknownFamily('LlamaTokenizer')).describe();
  await expect(refused).rejects.toMatchObject({
    kind: { code: 'QD-2408' },
    detail: { remedies: [{ text: expect.stringContaining("base model's tokenizer.json") }] },
  });
  const { keys, notices } = await (await ofUnknownFamily('GPT2Tokenizer')).describe();
  expect(keys.get('tokenizer.ggml.pre')).toBe('gpt-2');
  expect(notices).toContainEqual(expect.stringContaining('QD-2908'));
});

test("a vocabulary that only borrows Qwen's chat tokens keeps GPT-2's pre-tokenizer", async () => {
  const edited = await resaved('smollm', 'GPT2Tokenizer');
  const text = JSON.stringify(edited.json('tokenizer.json'));
  edited.text('tokenizer.json', text.replaceAll('<empty_output>', '<|vision_start|>'));
  const { keys, notices } = await edited.describe();
  expect(keys.get('tokenizer.ggml.pre')).toBe('gpt-2');
  expect(notices.join()).not.toMatch(/tokenizer/);
});

test('a SentencePiece checkpoint without its byte tokens is refused', async () => {
  const edited = await openPublished('mistral');
  edited.text(
    'tokenizer.json',
    JSON.stringify(edited.json('tokenizer.json')).replaceAll('<0x', '<1x'),
  );
  await expect(edited.describe()).rejects.toMatchObject({ kind: { code: 'QD-2407' } });
});

test('a GGUF is refused only if llama.cpp aborts at its first space', async () => {
  const { model } = await (await openPublished('llama3')).describe();
  const check = (kind: string, tokens: string[]) => {
    const vocabulary = [
      str('tokenizer.ggml.model', kind),
      strings('tokenizer.ggml.tokens', tokens),
    ];
    return checkVocabulary({ ...model, vocabulary }, 'gguf');
  };
  expect(() => check('llama', [...'ĠACGT'])).toThrow(/abort/);
  expect(check('llama', [...'▁ACGT'])).toEqual([expect.stringContaining('cannot encode')]);
  expect(check('gpt2', [...'ACGT'])).toEqual([expect.stringContaining('cannot encode')]);
  expect(check('bert', [...'ACGT'])).toEqual([]);
});
