/** Goal: each setting of sentence-transformers and the tokenizer is applied, named in a note, or refused. */

import { describe, expect, test } from 'vitest';
import type { Values } from '../published/edited.ts';
import { MEAN_POOLING, openVariant } from './variants.ts';

const config = (values: Values) => ({ 'config.json': values });
const input = (values: Values) => ({ 'sentence_bert_config.json': values });
const output = (values: Values) => ({ 'config_sentence_transformers.json': values });
const tokenizer = (values: Values) => ({ 'tokenizer.json': values });
const tokenizerConfig = (values: Values) => ({ 'tokenizer_config.json': values });
const pooling = (values: Values) => ({ '1_Pooling/config.json': values });
const poolingAt = (path: string) => ({ 'modules.json': [{ type: 'Pooling', path }] });
const word = (id: number, content: string, flags: Values = {}) =>
  tokenizerConfig({ added_tokens_decoder: { [id]: { content, ...flags } } });

async function describeVariant(name: string, edits: Values = {}) {
  const modules = name === 'qwen3' && MEAN_POOLING;
  return await (await openVariant(name, { ...modules, ...edits })).describe();
}

async function expectNewNotice(name: string, text: string, edits: Values): Promise<void> {
  expect((await describeVariant(name)).notices.join()).not.toContain(text);
  expect((await describeVariant(name, edits)).notices.join()).toContain(text);
}

describe.each(['bert', 'qwen3'])('a %s embedder', (name) => {
  test.each<[string, Values]>([
    ['truncates texts to 32 tokens', input({ max_seq_length: 32 })],
    ['their last 32 tokens', tokenizerConfig({ model_max_length: 32, truncation_side: 'left' })],
    ['truncates queries to 8 tokens', input({ query_length: 8 })],
    ['the first 16 dimensions', output({ truncate_dim: 16 })],
    ['expects a prompt', output({ prompts: { query: 'query: ' } })],
    ['by "dot"', output({ similarity_fn_name: 'dot' })],
    ['embd_normalize', poolingAt('1_Pooling')],
    ['with the chat template', input({ modality_config: { message: {} } })],
    ['split_special_tokens', tokenizerConfig({ split_special_tokens: true })],
    ['"processing_kwargs.text"', input({ processing_kwargs: { text: { max_length: 3 } } })],
    ['"a_future_setting"', output({ a_future_setting: 1 })],
    ['may differ: "max_seq_length"', input({ max_seq_length: -1e300 })],
    ['no pooling is configured', pooling({ pooling_mode_mean_tokens: false })],
  ])('gets a note: %s', (text, edits) => expectNewNotice(name, text, edits));
});

test.each<[string, string, Values]>([
  [
    'qwen3',
    '--pooling none',
    { ...config({ is_causal: false }), ...pooling({ pooling_mode: 'lasttoken' }) },
  ],
  ['qwen3', 'lowercase them', input({ do_lower_case: true })],
  ['qwen3', 'differs in "add_eos_token"', tokenizerConfig({ add_eos_token: true })],
  ['bert-unigram', 'lowercase them', tokenizer({ normalizer: { type: 'Lowercase' } })],
  ['bert-unigram', '(single_word): "zebra"', word(302, 'zebra', { single_word: true })],
  ['bert', 'handle_chinese_chars', tokenizerConfig({ tokenize_chinese_chars: false })],
  ['modernbert', 'add_prefix_space', tokenizer({ pre_tokenizer: { add_prefix_space: true } })],
  ['nomic-bert', 'exactly like this: "COVID-19"', word(299, 'COVID-19')],
  ['nomic-bert', 'ignoring', config({ rotary_scaling_factor: 2 })],
  ['xlm-roberta-reranker', 'other scores: "首"', word(246, '首')],
  ['xlm-roberta-reranker', 'applies "Tanh"', output({ activation_fn: 'torch.nn.Tanh' })],
])('%s gets a note: %s', expectNewNotice);

test('the path of a module may have dots and slashes', async () => {
  const { keys } = await describeVariant('modernbert', poolingAt('./1_Pooling/'));
  expect(keys).toEqual((await describeVariant('modernbert')).keys);
});

test.each<[string, string, Values]>([
  ['bert', 'QD-2206.*pooling_mode_cls_token', pooling({ pooling_mode_cls_token: 1 })],
  ['bert', 'QD-2206.*numbered folders', poolingAt('pooling')],
  ['bert', 'QD-2307.*is_causal', config({ is_causal: true })],
  ['gpt-oss', 'QD-2307.*is_causal', config({ is_causal: false })],
  ['qwen3-vl', 'QD-2307.*text_config', config({ is_causal: false })],
])('%s is refused: %s', async (name, pattern, edits) => {
  await expect(describeVariant(name, edits)).rejects.toThrow(new RegExp(pattern));
});

test.each<[string, string, Values]>([
  ['bert', 'remove Dense', { 'modules.json': [{ type: 'Pooling' }, { type: 'Dense' }] }],
  ['bert', '1_Pooling/config.json', pooling({ pooling_mode_cls_token: true })],
  ['bert', 'cannot run MPNet', config({ architectures: ['MPNetForMaskedLM'] })],
  ['bert', 'RobertaModel', config({ architectures: ['RobertaForMaskedLM'] })],
  ['modernbert-reranker', 'cannot run this model', config({ classifier_pooling: 'cls' })],
])('a refusal of %s does not suggest a converter that fails: %s', async (name, text, edits) => {
  const message = await describeVariant(name, edits).catch((error) =>
    JSON.stringify(error.toMessage()),
  );
  expect(message).toContain(text);
  expect(message).not.toContain('convert_hf_to_gguf');
});

test('an older BERT with vocab.txt and a pretraining class has the same keys', async () => {
  const model = await openVariant('bert', config({ architectures: ['BertForPreTraining'] }));
  const vocab = Object.entries<number>(model.json('tokenizer.json')['model'].vocab);
  const lines = vocab.sort((a, b) => a[1] - b[1]).map(([text]) => `${text}\r\n`);
  model.text('vocab.txt', lines.join(''));
  model.files.delete('tokenizer.json');
  expect((await model.describe()).keys).toEqual((await describeVariant('bert')).keys);
  model.text('tokenizer_config.json', '{"tokenizer_class":"BertJapaneseTokenizer"}');
  await expect(model.describe()).rejects.toThrow('QD-2225');
});

test('with only sentencepiece.bpe.model, the hint says how to make tokenizer.json', async () => {
  const model = await openVariant('xlm-roberta');
  model.files.delete('tokenizer.json');
  await expect(model.describe()).rejects.toMatchObject({
    detail: { hint: expect.stringContaining('save_pretrained') },
  });
});
