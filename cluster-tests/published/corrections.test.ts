/**
 * Goal: checkpoints that need more than their files say are read correctly.
 * Method: edited copies of the fixtures.
 */

import { expect, test } from 'vitest';
import { chooseTensorFiles } from '../../daemon/core/checkpoint/shard-index.ts';
import { type Edited, openPublished } from './edited.ts';

async function expectKey(model: Edited, key: string, value: unknown) {
  expect((await model.describe()).keys.get(key)).toEqual(value);
}

test.each([
  ['Phi-3.5-mini-instruct', 'Phi-3.5 Mini Instruct'],
  ['Tuned-mini', 'Tuned Mini (Phi-3)'],
])('%s gets a name that llama.cpp recognizes as Phi-3', async (id, name) => {
  const model = await openPublished('phi3');
  const called = { id, from: 'folder' };
  expect((await model.describe({ called })).keys.get('general.name')).toBe(name);
});

test('a name that the user gives is marked as Phi-3 too, but not for Phi-4', async () => {
  const nameOf = async (model: string) =>
    (await (await openPublished(model)).describe({ name: 'Mine' })).keys.get('general.name');
  expect([await nameOf('phi3'), await nameOf('phi4')]).toEqual(['Mine (Phi-3)', 'Mine']);
});

const yarn = (factor: number) => ({
  rope_type: 'yarn',
  factor,
  original_max_position_embeddings: 1024,
});

test.each([
  ['qwen3', { max_position_embeddings: 1280, rope_scaling: yarn(4) }, 'qwen3', 4096],
  ['qwen3', { max_position_embeddings: 4000, rope_scaling: yarn(4) }, 'qwen3', 4000],
  ['qwen2', { max_position_embeddings: 2048, sliding_window: 16 }, 'qwen2', 2048],
  ['mistral', { sliding_window: 16 }, 'llama', 16],
  ['mixtral', { sliding_window: 16 }, 'llama', 16],
  ['phi3', { sliding_window: 2047 }, 'phi3', 2047],
])(
  '%s with %j gets the context length that llama.cpp computes correctly',
  async (name, changes, architecture, length) => {
    const model = await openPublished(name);
    model.edit('config.json', (values) => ({ ...values, ...changes }));
    await expectKey(model, `${architecture}.context_length`, length);
  },
);

test.each([
  [1.25, 1.25],
  [1, undefined],
])('a repetition_penalty of %s is written as %s', async (stated, written) => {
  const model = await openPublished('qwen3');
  model.edit('generation_config.json', (values) => ({ ...values, repetition_penalty: stated }));
  await expectKey(model, 'general.sampling.penalty_repeat', written);
});

test('Mistral leaves the space before a prompt to the scheme, which llama.cpp obeys', async () => {
  const model = await openPublished('mistral');
  await expectKey(model, 'tokenizer.ggml.add_space_prefix', undefined);
  await expectKey(model, 'tokenizer.ggml.metaspace.prepend_scheme', 'first');
});

test('an empty template file does not hide the template of tokenizer_config.json', async () => {
  const model = await openPublished('qwen3');
  model.text('chat_template.jinja', '\n');
  model.edit('tokenizer_config.json', (values) => ({ ...values, chat_template: '{{ messages }}' }));
  await expectKey(model, 'tokenizer.chat_template', '{{ messages }}');
});

test('a Qwen3-VL reranker is converted as a reranker', async () => {
  const model = await openPublished('qwen3-vl');
  model.text('README.md', '---\n{"pipeline_tag": "text-ranking"}\n---\n');
  await expectKey(model, 'qwen3vl.pooling_type', 4);
});

test('Phi-4-mini gets back the pre-tokenizer that GPT2Tokenizer replaced', async () => {
  const model = await openPublished('phi4');
  model.edit('tokenizer.json', (values) => ({ ...values, pre_tokenizer: { type: 'ByteLevel' } }));
  await expectKey(model, 'tokenizer.ggml.pre', 'gpt-4o');
});

test.each([
  ['phi4', '<|im_sep|>'],
  ['granite', '<|start_of_role|>'],
])('%s with the token %s gets back the pre-tokenizer dbrx', async (name, token) => {
  const [model, donor] = [await openPublished(name), await openPublished('phi4')];
  // Only this fixture has a vocabulary of OpenAI's kind, as Phi-4 and Granite 4 do.
  const tokenizer = { ...donor.json('tokenizer.json'), pre_tokenizer: { type: 'ByteLevel' } };
  model.text('tokenizer.json', JSON.stringify(tokenizer).replace('<|tool|>', token));
  model.text('tokenizer_config.json', JSON.stringify({ eos_token: '<|endoftext|>' }));
  await expectKey(model, 'tokenizer.ggml.pre', 'dbrx');
});

test('Granite 3 keeps its pre-tokenizer, although it has the same chat tokens', async () => {
  const { notices } = await (await openPublished('granite')).describe();
  expect(notices.join()).not.toContain('pre-tokenizer');
});

test('DeepSeek V3 with a single query matrix is referred to the converter', async () => {
  const model = await openPublished('deepseek3');
  model.edit('config.json', (values) => ({ ...values, q_lora_rank: null }));
  await expect(model.describe()).rejects.toMatchObject({
    kind: { code: 'QD-2307' },
    detail: { hint: expect.stringContaining('python convert_hf_to_gguf.py') },
  });
});

const shapesOf = async (model: Edited): Promise<string[]> =>
  (await model.describe()).model.tensors.map(({ name, shape }) => `${name} ${shape}`).sort();

test.each(['mixtral', 'minimax-m2'])(
  '%s is read with transformers 5 tensor names',
  async (name) => {
    const model = await openPublished(name);
    const expected = await shapesOf(model);
    const {
      num_local_experts: experts,
      intermediate_size: width,
      hidden_size: hidden,
    } = model.json('config.json');
    const stacked = (rows: number, columns: number) => {
      const bytes = new Uint8Array(2 * experts * rows * columns).fill(1);
      return { dtype: 'BF16', shape: [experts, rows, columns], bytes };
    };
    for (const [old, tensor] of [...model.tensors]) {
      const [layer, rest] = old.split('.block_sparse_moe.');
      if (rest === undefined) continue;
      model.tensors.delete(old);
      if (!rest.startsWith('experts.')) model.tensors.set(`${layer}.mlp.${rest}`, tensor);
      model.tensors.set(`${layer}.mlp.experts.gate_up_proj`, stacked(2 * width, hidden));
      model.tensors.set(`${layer}.mlp.experts.down_proj`, stacked(hidden, width));
    }
    expect(await shapesOf(model)).toEqual(expected);
  },
);

test('granite-moe is read with transformers 5 tensor names', async () => {
  const model = await openPublished('granite-moe');
  const expected = await shapesOf(model);
  for (const [name, tensor] of [...model.tensors]) {
    model.tensors.delete(name);
    const inMemory = name
      .replace('router.layer.', 'router.')
      .replace('input_linear.weight', 'experts.gate_up_proj')
      .replace('output_linear.weight', 'experts.down_proj');
    model.tensors.set(inMemory, tensor);
  }
  expect(await shapesOf(model)).toEqual(expected);
});

test('reads an n-gram table that is stored as one tensor', async () => {
  const model = await openPublished('qwen4-exp');
  const expected = await shapesOf(model);
  const shards = [...model.tensors].filter(([name]) => name.includes('.shard_'));
  const [
    name,
    {
      dtype,
      shape: [rows = 0, width = 0],
    },
  ] = shards[0] ?? expect.unreachable();
  for (const [shard] of shards) model.tensors.delete(shard);
  model.tensors.set(name.replace(/shard_\d+\./, ''), {
    dtype,
    shape: [shards.length * rows, width],
    bytes: Buffer.concat(shards.map(([, { bytes }]) => bytes)),
  });
  expect(await shapesOf(model)).toEqual(expected);
});

test('an adapter beside pytorch_model.bin gets a note', () => {
  const { notices } = chooseTensorFiles(['adapter_model.safetensors', 'pytorch_model.bin']);
  expect(notices.join()).toContain('not read: adapter_model.safetensors');
});

test('a stray safetensors file beside pytorch_model.bin is reported', async () => {
  const model = await openPublished('phi3');
  for (const name of [...model.tensors.keys()])
    if (name !== 'lm_head.weight') model.tensors.delete(name);
  model.spread(() => 'value_head.safetensors');
  model.text('pytorch_model.bin', 'not read');
  await expect(model.describe()).rejects.toThrow(/QD-2223.*value_head/);
});

test('a folder called pytorch_model.bin is recognized', async () => {
  const model = await openPublished('phi3');
  model.spread(() => 'pytorch_model.bin/pytorch_model.bin');
  await expect(model.describe()).rejects.toThrow(/QD-2221.*is a folder/);
});
