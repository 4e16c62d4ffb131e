/**
 * Goal: checkpoints that 0.4.0 misread or refused are read correctly, and a run of 0.4.0 keeps its result.
 * Method: edited copies of the fixtures, described with and without the corrections.
 */

import { expect, test } from 'vitest';
import { type Edited, openPublished } from './edited.ts';

async function expectCorrected(model: Edited, key: string, before: unknown, after: unknown) {
  expect((await model.describe()).keys.get(key)).toEqual(after);
  const { keys, notices } = await model.describe({ compatVersion: '0.4.0' });
  expect(keys.get(key)).toEqual(before);
  expect(notices.join()).toContain('keeping the result of an earlier version');
}

test.each([
  ['Phi-3.5-mini-instruct', 'Phi 3.5 Mini Instruct', 'Phi-3.5 Mini Instruct'],
  ['Tuned-mini', 'Tuned Mini', 'Tuned Mini (Phi-3)'],
])('%s gets a name that llama.cpp recognizes as Phi-3', async (id, before, after) => {
  const model = await openPublished('phi3');
  const called = { id, from: 'folder' };
  expect((await model.describe({ called })).keys.get('general.name')).toBe(after);
  const { keys } = await model.describe({ called, compatVersion: '0.4.0' });
  expect(keys.get('general.name')).toBe(before);
});

test('a typed name of a Phi-3 stays, with a note; Phi-4 needs none', async () => {
  const { keys, notices } = await (await openPublished('phi3')).describe({ name: 'Mine' });
  expect(keys.get('general.name')).toBe('Mine');
  expect(notices.join()).toContain('only if its name contains "Phi-3"');
  const phi4 = await (await openPublished('phi4')).describe({ name: 'Mine' });
  expect(phi4.notices.join()).not.toContain('Phi-3');
});

test('a Qwen3-VL reranker becomes a reranker', async () => {
  const model = await openPublished('qwen3-vl');
  model.text('README.md', '---\n{"pipeline_tag": "text-ranking"}\n---\n');
  await expectCorrected(model, 'qwen3vl.pooling_type', undefined, 4);
});

test('Phi-4-mini gets back the pre-tokenizer that GPT2Tokenizer replaced', async () => {
  const model = await openPublished('phi4');
  model.edit('tokenizer.json', (values) => ({ ...values, pre_tokenizer: { type: 'ByteLevel' } }));
  await expectCorrected(model, 'tokenizer.ggml.pre', 'gpt-2', 'gpt-4o');
});

test('DeepSeek V3 with a single query matrix is referred to the converter', async () => {
  const model = await openPublished('deepseek3');
  model.edit('config.json', (values) => ({ ...values, q_lora_rank: null }));
  await expect(model.describe()).rejects.toMatchObject({
    kind: { code: 'QD-2307' },
    detail: { hint: expect.stringContaining('python convert_hf_to_gguf.py') },
  });
});
