/**
 * Goal: a checkpoint with only Mistral's tekken.json gets the vocabulary that its tokenizer.json would give.
 * Method: the fixture's tokenizer.json is rewritten in Mistral's format.
 */

import { expect, test } from 'vitest';
import { usesTekken } from '../../daemon/core/models/vocabulary/tekken.ts';
import { type Edited, openPublished, type Values } from './edited.ts';
import { tekkenOf } from './tekken.ts';

async function withTekken(change: (tekken: Values) => void = () => {}): Promise<Edited> {
  const checkpoint = await openPublished('ministral3');
  const tekken = tekkenOf(checkpoint.json('tokenizer.json'));
  change(tekken);
  checkpoint.text('tekken.json', JSON.stringify(tekken));
  checkpoint.files.delete('tokenizer.json');
  checkpoint.files.delete('tokenizer_config.json');
  return checkpoint;
}

test('tekken.json gives the same vocabulary as tokenizer.json', async () => {
  const expected = await (await openPublished('ministral3')).describe();
  const { keys, notices } = await (await withTekken()).describe();
  const ids = ['bos', 'eos', 'unknown', 'padding'].map((name) => `${name}_token_id`);
  for (const key of ['pre', 'tokens', 'token_type', 'merges', 'add_bos_token', ...ids]) {
    const name = `tokenizer.ggml.${key}`;
    expect(keys.get(name), name).toEqual(expected.keys.get(name) ?? 'a value');
  }
  expect(notices).toEqual(expected.notices);
});

test('an older tekken.json gets the special tokens that mistral-common gives it', async () => {
  const checkpoint = await withTekken((tekken) => {
    tekken['special_tokens'] = undefined;
  });
  const tokens = (await checkpoint.describe()).keys.get('tokenizer.ggml.tokens') as string[];
  expect([1, 3, 9, 11, 17, 20].map((id) => tokens[id]).join(' ')).toBe(
    '<s> [INST] [TOOL_CALLS] <pad> [SYSTEM_PROMPT] <SPECIAL_20>',
  );
});

test('a missing chat template is a defect, and only a note for a base model', async () => {
  const checkpoint = await withTekken();
  checkpoint.files.delete('chat_template.jinja');
  expect((await checkpoint.describe()).notices.join()).toContain('QD-2913');
  const ofBase = (await checkpoint.describe({ name: 'Tiny-Base' })).notices.join();
  expect(ofBase).toContain('tekken.json has no chat template');
  expect(ofBase).not.toContain('QD-2913');
  const request = { kind: 'quantize', overrideKv: [], pruneLayers: [] };
  const given = await checkpoint.describe({
    ...request,
    chatTemplate: '{{ messages[-1].content }}',
  });
  expect(given.notices.join()).not.toContain('template');
});

test('tekken.json is ignored beside another tokenizer', () => {
  expect(usesTekken(['tekken.json', 'tokenizer.json'])).toBe(false);
});

test.each<[string, (tekken: Values) => void, string]>([
  ['another pattern', ({ config }) => Object.assign(config, { pattern: '\\w+' }), 'QD-2408'],
  ['a gap in its ranks', ({ vocab }) => vocab.splice(5, 1), 'QD-2206'],
  ['too few tokens', ({ vocab }) => vocab.splice(300), 'QD-2206'],
  ['invalid base64', ({ vocab }) => Object.assign(vocab[5], { token_bytes: '=' }), 'QD-2206'],
  ['a repeated token', ({ vocab }) => Object.assign(vocab[5], vocab[4], { rank: 5 }), 'QD-2206'],
])('tekken.json with %s is refused', async (_, change, code) => {
  const refusal = new RegExp(`${code}.*tekken\\.json`);
  await expect((await withTekken(change)).describe()).rejects.toThrow(refusal);
});
