/** Goal: other forms of these checkpoints give the same model, and what llama.cpp cannot compute is refused or reported. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { seededTensor } from '../adapters/seeded.ts';
import { type Edited, openPublished, type Values } from '../published/edited.ts';
import { published } from '../published/families.ts';

type Edit = (model: Edited) => unknown;

const set =
  (values: Values, file = 'config.json'): Edit =>
  (model) =>
    model.edit(file, (old) => ({ ...old, ...values }));
const useConfig =
  (path: string): Edit =>
  (model) =>
    model.files.set('config.json', readFileSync(join(published, path)));

async function describeEdited(name: string, edit?: Edit) {
  const model = await openPublished(name);
  edit?.(model);
  return await model.describe();
}

function saveAsEarlyBert(model: Edited): void {
  for (const [name, tensor] of [...model.tensors]) {
    model.tensors.delete(name);
    model.tensors.set(
      `bert.${name.replace('Norm.weight', 'Norm.gamma').replace('Norm.bias', 'Norm.beta')}`,
      tensor,
    );
  }
  model.tensors.set('cls.predictions.bias', seededTensor('cls.predictions.bias', [299]));
  set({ architectures: ['BertForMaskedLM'] })(model);
  model.text('tokenizer_config.json', '{}');
  model.edit('tokenizer.json', (values) => {
    values['model'].type = undefined;
    values['post_processor'] = { type: 'BertProcessing', cls: ['[CLS]', 4], sep: ['[SEP]', 5] };
  });
}

test.each<[string, string, Edit]>([
  ['modernbert', 'the config of transformers 5', useConfig('modernbert/config-5.json')],
  ['nomic-bert', 'its older config', useConfig('nomic-bert/config-4.json')],
  ['bert', 'early names and a pretraining head', saveAsEarlyBert],
])('%s with %s has the same keys', async (name, _, edit) => {
  expect((await describeEdited(name, edit)).keys).toEqual((await describeEdited(name)).keys);
});

test.each([
  ['bert', 299, 'quantdish', '▁quantdish'],
  ['bert', 299, 'covid-19', 'covid-19'],
  ['xlm-roberta', 302, 'quantdish', 'quantdish'],
])('%s keeps the added token %i, %s', async (name, id, content, stored) => {
  const { keys } = await describeEdited(name, (model) => {
    const table = 'embeddings.word_embeddings.weight';
    model.tensors.set(table, seededTensor(table, [id + 1, 32]));
    model.edit('tokenizer.json', (values) => {
      values['added_tokens'].push({ id, content });
    });
  });
  expect(keys.get('tokenizer.ggml.tokens')).toHaveProperty([id], stored);
});

test.each<[string, string, Edit]>([
  ['bert', 'QD-2307.*position_embedding_type', set({ position_embedding_type: 'relative_key' })],
  ['bert', 'QD-2307.*hidden_act', set({ hidden_act: 'relu' })],
  ['bert', 'QD-2307.*is_decoder', set({ is_decoder: true })],
  [
    'bert',
    'QD-2307.*Dense',
    (model) => model.text('modules.json', '[{"type":"Pooling"},{"type":"Dense"}]'),
  ],
  ['bert', 'QD-2401.*BertNormalizer', set({ normalizer: null }, 'tokenizer.json')],
  ['bert', 'QD-2401.*post_processor', set({ post_processor: null }, 'tokenizer.json')],
  ['bert-unigram', 'QD-2401.*NFD', set({ normalizer: { type: 'NFD' } }, 'tokenizer.json')],
  ['bert-reranker', 'QD-2302.*pooler', (model) => model.tensors.delete('bert.pooler.dense.weight')],
  ['xlm-roberta', 'QD-2206.*pad_token_id', set({ pad_token_id: 129 })],
  ['nomic-bert', 'QD-2307.*prenorm', set({ prenorm: true })],
  ['modernbert', 'QD-2307.*layer_types', set({ layer_types: Array(4).fill('full_attention') })],
  ['modernbert-reranker', 'QD-2307.*classifier_pooling', set({ classifier_pooling: undefined })],
  ['embeddinggemma', 'QD-2307.*Dense', set({ use_bidirectional_attention: false })],
  ['embeddinggemma', 'QD-2307.*bias', set({ bias: true }, '2_Dense/config.json')],
  ['embeddinggemma', 'QD-2307.*two of them', set({ out_features: 16 }, '3_Dense/config.json')],
  [
    'embeddinggemma',
    '3_Dense/model.safetensors',
    (model) => model.files.delete('3_Dense/model.safetensors'),
  ],
])('%s is refused: %s', async (name, pattern, edit) => {
  await expect(describeEdited(name, edit)).rejects.toThrow(new RegExp(pattern, 's'));
});

test.each<[string, string, Edit]>([
  ['bert', 'QD-2902', (model) => model.files.delete('modules.json')],
  [
    'bert',
    '1_Pooling/config.json is missing',
    (model) => model.files.delete('1_Pooling/config.json'),
  ],
  ['bert', 'pools the tokens of a prompt', set({ include_prompt: false }, '1_Pooling/config.json')],
  ['modernbert', 'more memory than estimated', set({ max_position_embeddings: 8192 })],
  [
    'embeddinggemma',
    'needs modules.json, 1_Pooling, 2_Dense and 3_Dense',
    (model) => model.files.delete('modules.json'),
  ],
])('%s gets a notice: %s', async (name, text, edit) => {
  expect((await describeEdited(name)).notices.join()).not.toContain(text);
  expect((await describeEdited(name, edit)).notices.join()).toContain(text);
});

test("only BERT's rerankers get the warning about token types", async () => {
  expect((await describeEdited('bert-reranker')).notices.join()).toContain('token type');
  for (const name of ['bert', 'xlm-roberta-reranker', 'modernbert-reranker']) {
    expect((await describeEdited(name)).notices.join()).not.toContain('token type');
  }
});
