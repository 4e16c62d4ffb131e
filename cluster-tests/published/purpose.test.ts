/**
 * Goal: embedding models and rerankers, whose class is that of a model that chats, are what they are.
 * Method: a published Qwen3 as sentence-transformers saves an embedding model, and as Qwen's rerankers are.
 */

import { describe, expect, test } from 'vitest';
import type { ModelTensor } from '../../daemon/core/models/family.ts';
import { type Edited, openPublished, type Values } from './edited.ts';

const END = '<|endoftext|>';

/** As Qwen3-Embedding: each text ends with a token of its own. */
async function embedding(pooling: Values, type = 'models.Pooling'): Promise<Edited> {
  const edited = await openPublished('qwen3');
  const modules = [
    { path: '', type: 'sentence_transformers.models.Transformer' },
    { path: '1_Pooling', type: `sentence_transformers.${type}` },
    { path: '2_Normalize', type: 'sentence_transformers.models.Normalize' },
  ];
  edited.text('modules.json', JSON.stringify(modules));
  edited.text('1_Pooling/config.json', JSON.stringify(pooling));
  const inner = [...edited.tensors].map(([name, tensor]) => [name.replace(/^model\./, ''), tensor]);
  edited.tensors.clear();
  for (const [name, tensor] of inner as [string, never][]) edited.tensors.set(name, tensor);
  edited.edit('tokenizer.json', (values) => {
    const text = { Sequence: { id: 'A', type_id: 0 } };
    const end = { SpecialToken: { id: END, type_id: 0 } };
    const template = {
      type: 'TemplateProcessing',
      single: [text, end],
      pair: [text, end, text, end],
    };
    values['post_processor'] = {
      type: 'Sequence',
      processors: [values['post_processor'], template],
    };
  });
  return edited;
}

test.each<[string, Values, number, string?]>([
  ['the last token', { pooling_mode_cls_token: false, pooling_mode_lasttoken: true }, 3],
  ['the first token', { pooling_mode_cls_token: true }, 2],
  ['the mean', { pooling_mode_mean_tokens: true, pooling_mode_lasttoken: false }, 1],
  [
    'the last token, in the newer config format',
    { embedding_dimension: 256, pooling_mode: 'lasttoken' },
    3,
    'sentence_transformer.modules.pooling.Pooling',
  ],
])('sets the pooling type for %s', async (_, pooling, type, module) => {
  const { keys, model } = await (await embedding(pooling, module)).describe();
  expect(keys.get('qwen3.pooling_type')).toBe(type);
  expect(model.tensors).toHaveLength(24);
});

test('an embedding model needs no output head, whatever config.json says', async () => {
  const pooling = { pooling_mode_lasttoken: true };
  const edited = await embedding(pooling);
  edited.edit('config.json', (config) => {
    return { ...config, architectures: ['Qwen3Model'], tie_word_embeddings: false };
  });
  const { model, notices } = await edited.describe();
  expect(model).toEqual((await (await embedding(pooling)).describe()).model);
  expect(notices).toEqual([expect.stringContaining('is an embedding model')]);
});

test("an embedder's EOS token comes from the tokenizer, and its EOT token from the chat format", async () => {
  const { keys } = await (await embedding({ pooling_mode_lasttoken: true })).describe();
  const id = (name: string): unknown => keys.get(`tokenizer.ggml.${name}`);
  expect([id('eos_token_id'), id('eot_token_id'), id('add_eos_token')]).toEqual([470, 472, true]);
});

test.each<[string, (edited: Edited) => void]>([
  [
    'an unsupported pooling mode',
    (edited) => edited.text('1_Pooling/config.json', '{"pooling_mode_weightedmean_tokens":true}'),
  ],
  [
    'a pooling mode named after an Object.prototype property',
    (edited) => edited.text('1_Pooling/config.json', '{"pooling_mode":"constructor"}'),
  ],
  [
    'a layer after the pooling',
    (edited) => edited.text('modules.json', '[{"type":"a.Pooling"},{"type":"a.Dense"}]'),
  ],
])('%s is refused', async (_, change) => {
  const edited = await embedding({});
  change(edited);
  await expect(edited.describe()).rejects.toMatchObject({ kind: { code: 'QD-2307' } });
});

/** Where the parts of a tensor begin in their file. */
function placesOf(tensor: ModelTensor | undefined): readonly number[] {
  if (tensor?.source.kind !== 'checkpoint') throw new Error('no tensor of a checkpoint');
  return tensor.source.parts.map(({ offset }) => offset);
}

describe('a reranker', () => {
  const card = (head: Values) => (edited: Edited) =>
    edited.text('README.md', `---\n${JSON.stringify(head)}\n---\n`);

  test.each<[string, (edited: Edited) => void]>([
    ['its card', card({ pipeline_tag: 'text-ranking' })],
    ['its base model', card({ base_model: 'Qwen/Qwen3-Reranker-0.6B' })],
    ['its name', card({ name: 'My-Qwen3-Reranker' })],
  ])('is detected from %s, and keeps two rows of the output head', async (__, change) => {
    const edited = await openPublished('qwen3');
    change(edited);
    const { keys, model, notices } = await edited.describe();
    expect(notices).toEqual([expect.stringContaining('is a reranker')]);
    expect(keys.get('qwen3.pooling_type')).toBe(4);
    expect(keys.get('qwen3.classifier.output_labels')).toEqual(['yes', 'no']);
    expect(keys.get('tokenizer.chat_template.rerank')).toMatch(
      /<Query>: \{query\}\n<Document>: \{document\}/,
    );
    const head = model.tensors.at(-1);
    expect(head).toMatchObject({ name: 'cls.output.weight', shape: [256, 2] });
    // The cut vocabulary has no "yes" and "no": these are the tokens with which they begin.
    const { vocab } = edited.json('tokenizer.json')['model'];
    const embedding = model.tensors.find(({ name }) => name === 'token_embd.weight');
    const start = placesOf(embedding)[0] ?? 0;
    expect(placesOf(head)).toEqual([vocab.y, vocab.n].map((id) => start + id * 512));
  });

  const generating = { pipeline_tag: 'text-generation' };

  test.each([
    { tags: ['reranking'] },
    { name: 'rerank-query-writer' },
    { base_model: ['example/Chat-1B', 'Qwen/Qwen3-Reranker-0.6B'] },
  ])('is only suspected from %j, and not at all if the model generates text', async (head) => {
    const edited = await openPublished('qwen3');
    card(head)(edited);
    expect((await edited.describe()).notices).toContainEqual(expect.stringContaining('QD-2904'));
    card({ ...head, ...generating })(edited);
    const { keys, notices } = await edited.describe();
    expect([notices, keys.has('qwen3.pooling_type')]).toEqual([[], false]);
  });

  test.each([{ name: 'Qwen3-Reranker-mlx' }, { base_model: 'Qwen/Qwen3-Reranker-0.6B' }])(
    'with %j is refused if its card says that it generates text',
    async (head) => {
      const edited = await openPublished('qwen3');
      card({ ...head, ...generating })(edited);
      const { notices } = await edited.describe();
      expect(notices).toContainEqual(expect.stringMatching(/QD-2904.*says text-generation/));
    },
  );

  test('keeps its question if it is given a chat template', async () => {
    const edited = await openPublished('qwen3');
    card({ pipeline_tag: 'text-ranking' })(edited);
    const request = { kind: 'quantize', overrideKv: [], pruneLayers: [], chatTemplate: '{{ 1 }}' };
    expect((await edited.describe(request)).keys.has('tokenizer.chat_template.rerank')).toBe(true);
  });

  test('from an unsupported family has a defect', async () => {
    const edited = await openPublished('llama3');
    edited.text('modules.json', '[{"type":"x.LogitScore"}]');
    const { keys, notices } = await edited.describe();
    expect(keys.has('llama.pooling_type')).toBe(false);
    expect(notices).toEqual([expect.stringMatching(/QD-2903.*would generate text/)]);
  });

  test('saved by sentence-transformers keeps the head rows that its module specifies', async () => {
    const edited = await openPublished('qwen3');
    edited.text(
      'modules.json',
      '[{"type":"x.Transformer","path":""},{"type":"x.LogitScore","path":"1_LogitScore"}]',
    );
    edited.text('1_LogitScore/config.json', '{"true_token_id":16,"false_token_id":15}');
    const { keys, model } = await edited.describe();
    expect(keys.get('qwen3.classifier.output_labels')).toEqual(['1', '0']);
    expect(model.tensors.at(-1)?.name).toBe('cls.output.weight');
  });
});
