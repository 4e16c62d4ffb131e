/** Goal: a fine-tune's prompts get no EOS, and llama.cpp stops where its answers end. Method: edited tokenizers. */

import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { KNOWN_END_TOKENS } from '../../daemon/core/chat/end-tokens.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { type Edited, openPublished } from '../published/edited.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { published } from './fixtures.ts';

const ADD_EOS = 'tokenizer.ggml.add_eos_token';
const EOT = 'tokenizer.ggml.eot_token_id';
const END_ID = 393;
const readKey = async (model: Edited, key: string, options = {}) =>
  (await model.describe(options)).keys.get(key);

function replaceInTokenizer(model: Edited, from: string, to: string): void {
  model.text('tokenizer.json', JSON.stringify(model.json('tokenizer.json')).replaceAll(from, to));
}

/** @param turn the template of one message */
async function openWithEnd(end: string, turn = `{{ m.content }}${end}`): Promise<Edited> {
  const model = await openPublished('llama3');
  replaceInTokenizer(model, end, '<|spare|>');
  replaceInTokenizer(model, end === '<|eot_id|>' ? '<|spare|>' : '<|eot_id|>', end);
  model.edit('tokenizer_config.json', (values) => ({ ...values, eos_token: '<|begin_of_text|>' }));
  model.text('generation_config.json', `{"eos_token_id": [384, ${END_ID}]}`);
  model.text('chat_template.jinja', `{% for m in messages %}${turn}{% endfor %}`);
  return model;
}

test('only embedding models keep add_eos_token', async () => {
  const model = await openPublished('llama3');
  const single = [{ Sequence: { id: 'A' } }, { SpecialToken: { id: '<|eot_id|>' } }];
  model.edit('tokenizer.json', (values) => ({
    ...values,
    post_processor: { type: 'TemplateProcessing', single },
  }));
  expect(await readKey(model, ADD_EOS)).toBe(false);
  expect((await model.describe()).notices.join()).toContain('add_eos_token is set to false');
  expect(await readKey(model, ADD_EOS, { name: 'Tiny-Embedding' })).toBe(true);
  model.text('modules.json', '[{"type": "Pooling"}]');
  expect(await readKey(model, ADD_EOS)).toBe(true);
});

test.each([
  ['{{ m.content }}<|done|>', END_ID],
  ['{{ m.content }} <|end_header_id|><|done|>\n', END_ID],
  ['{{ m.content }}<|done|><|end_of_text|>', undefined],
  ['<|done|>{{ m.content }}', undefined],
  ['{% if %}', undefined],
])('a template whose turns are %j sets the EOT token to %s', async (turn, id) => {
  const model = await openWithEnd('<|done|>', turn);
  if (id === undefined) model.text('generation_config.json', '{}');
  expect(await readKey(model, EOT)).toBe(id);
});

test.each(['generation_config.json', 'config.json'])(
  'an end token of %s is written even without a template',
  async (file) => {
    const model = await openWithEnd('<|done|>');
    for (const name of ['chat_template.jinja', 'generation_config.json']) model.files.delete(name);
    model.edit(file, (values) => ({ ...values, eos_token_id: [384, END_ID] }));
    expect(await readKey(model, EOT)).toBe(END_ID);
  },
);

test('two further end tokens fill the keys, a third is a defect, and an ordinary token is ignored', async () => {
  const model = await openPublished('llama3');
  model.text('generation_config.json', '{"eos_token_id": [2, 386, 387]}');
  const { keys, notices } = await model.describe();
  expect([keys.get(EOT), keys.get('tokenizer.ggml.eom_token_id')]).toEqual([386, 387]);
  expect(notices.join()).not.toContain('QD-');
  model.text('generation_config.json', '{"eos_token_id": [386, 387, 388]}');
  expect((await model.describe()).notices.join()).toMatch(/QD-2906.*finetune_right_pad_id/);
});

test('of the published models, only Flint needs a further end token, and only a BERT reranker has a defect', async () => {
  const found: string[] = [];
  for (const name of readdirSync(published)) {
    if (!existsSync(join(published, name, 'model.safetensors'))) continue;
    const { notices } = await (await openPublished(name)).describe();
    if (/add_eos_token is set|it is written as|QD-/.test(notices.join())) found.push(name);
  }
  expect(found).toEqual(['bert-reranker', 'flint']);
});

test.skipIf(whyNoOracle() !== undefined)(
  'llama.cpp stops at known tokens, and at a marked one',
  { tags: 'long' },
  async () => {
    const [oracle, scratch] = [openOracle(), await makeScratch('end-tokens')];
    onTestFinished(() => oracle.close().finally(scratch.remove));
    const out = join(scratch.path, 'model.gguf');
    const findEnds = async (model: Edited): Promise<number[]> => {
      await mustRunQuantd([
        'convert',
        await model.write(scratch.path),
        '--type',
        'BF16',
        '--out',
        out,
        '--overwrite',
      ]);
      return await oracle.endTokens(out);
    };
    for (const end of [...KNOWN_END_TOKENS, '<|done|>']) {
      expect(await findEnds(await openWithEnd(end)), end).toContain(END_ID);
    }
    const unmarked = await openWithEnd('<|done|>', '{{ m.content }}');
    unmarked.text('generation_config.json', '{}');
    expect(await findEnds(unmarked)).not.toContain(END_ID);
  },
);
