/**
 * Goal: close relatives of a family, and its quantized copies, are read as that family.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { readJsonFile } from '../adapters/fixtures.ts';
import { openListedModel } from '../adapters/listings.ts';
import { readValues } from '../adapters/plain-merge.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { type Edited, openPublished, type Stored } from './edited.ts';
import { published } from './families.ts';
import { differences, listGguf } from './listing.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('relatives');
  return scratch.remove;
});

async function convert(model: Edited, title: string, type: string): Promise<string> {
  const folder = await model.write(join(scratch.path, title));
  await mustRunQuantd(['convert', folder, '--type', type, '--out', `${folder}.gguf`]);
  return `${folder}.gguf`;
}

test("the text part of LFM2-VL is what llama.cpp's converter writes", async () => {
  const ours = await listGguf(await convert(await openPublished('lfm2-vl'), 'text', 'BF16'));
  const official = readJsonFile(join(published, 'lfm2-vl'), 'official.json');
  // This listing lacks a key that the other LFM listings have.
  official.keys['tokenizer.ggml.clean_spaces'] = { type: 'bool', value: false };
  expect(differences(ours, official)).toEqual([]);
});

test('a dense Nemotron is converted as nemotron_h, and follows its tokenizer in adding no BOS', async () => {
  const { keys } = await (await openListedModel('nemotron-dense')).describe();
  expect(keys.get('nemotron_h.feed_forward_length')).toEqual([0, 256, 0, 0, 256]);
  expect(keys.get('tokenizer.ggml.add_bos_token')).toBe(false);
});

test("accepts a backbone class in place of the full model's, unless the head is missing", async () => {
  const model = await openPublished('qwen25-vl');
  model.edit('config.json', (config) => ({ ...config, architectures: ['Qwen2_5_VLModel'] }));
  expect((await model.describe()).notices.join()).toContain(
    'using Qwen2_5_VLForConditionalGeneration',
  );
  model.edit('config.json', (config) => ({ ...config, tie_word_embeddings: false }));
  model.tensors.delete('lm_head.weight');
  await expect(model.describe()).rejects.toThrow(/QD-2302.*lm_head/);
});

test.each(['lfm3', 'nemotron3', 'qwen3', 'deepseek3'])(
  '%s refuses a partial_rotary_factor above 1',
  async (name) => {
    const model = await openPublished(name);
    model.edit('config.json', (config) => {
      const holder = config['rope_parameters']?.full_attention ?? config;
      holder.partial_rotary_factor = 1.001;
    });
    await expect(model.describe()).rejects.toThrow(/QD-2206.*partial_rotary_factor/);
  },
);

const scalar = (value: number): Stored => ({
  dtype: 'F32',
  shape: [1],
  bytes: Buffer.from(Float32Array.of(value).buffer),
});
const filled = (dtype: string, code: number, rows: number, columns: number): Stored => ({
  dtype,
  shape: [rows, columns],
  bytes: Buffer.alloc(rows * columns, code),
});
const ONE_IN_E4M3 = 0x38;
const ONES_IN_E2M1 = 0x22;

/** Each gives the tensors of a module whose weights are all 1/4. */
const packings = {
  fp8: (rows, columns) => ({
    weight: filled('F8_E4M3', ONE_IN_E4M3, rows, columns),
    weight_scale: scalar(0.25),
    input_scale: scalar(3),
  }),
  modelopt: (rows, columns) => ({
    weight: filled('U8', ONES_IN_E2M1, rows, columns / 2),
    weight_scale: filled('F8_E4M3', ONE_IN_E4M3, rows, columns / 16),
    weight_scale_2: scalar(0.25),
  }),
  'compressed-tensors': (rows, columns) => ({
    weight_packed: filled('U8', ONES_IN_E2M1, rows, columns / 2),
    weight_scale: filled('F8_E4M3', ONE_IN_E4M3, rows, columns / 16),
    weight_global_scale: scalar(4),
  }),
} satisfies Record<string, (rows: number, columns: number) => Record<string, Stored>>;

test.each([
  ['nemotron3', 'fp8', /up_proj/, 'ffn_up_exps', []],
  ['nemotron3', 'compressed-tensors', /k_proj/, 'attn_k.', ['backbone.layers.3.mixer.k_scale']],
  [
    'qwen2',
    'modelopt',
    /k_proj.weight/,
    'attn_k.weight',
    ['model.layers.0.self_attn.k_proj.k_bias'],
  ],
  ['lfm2-moe', 'compressed-tensors', /experts\.\d\.w3/, 'ffn_up_exps', []],
] as const)('%s is read in the form %s', async (family, method, modules, target, ofCache) => {
  const model = await openPublished(family);
  for (const [
    name,
    {
      shape: [rows = 0, columns = 0],
    },
  ] of [...model.tensors].filter(([each]) => modules.test(each))) {
    model.tensors.delete(name);
    for (const [part, tensor] of Object.entries(packings[method](rows, columns))) {
      model.tensors.set(name.replace('.w3.', '.up_proj.').replace(/weight$/, part), tensor);
    }
  }
  for (const name of ofCache) model.tensors.set(name, scalar(3));
  // NVIDIA's FP8 checkpoints have no such entry.
  if (method !== 'fp8')
    model.edit('config.json', (config) => ({
      ...config,
      quantization_config: { quant_method: method },
    }));
  const { tensors } = await readGguf(await convert(model, method, 'F32'));
  const values = tensors
    .filter(({ name }) => name.includes(target))
    .flatMap(({ bytes }) => [...readValues({ dtype: 'F32', bytes })]);
  expect(new Set(values)).toEqual(new Set([0.25]));
});

test('DeepSeek V4 is read with the norm that save_pretrained misnames', async () => {
  const model = await openPublished('deepseek4');
  const tensors = [...model.tensors];
  model.tensors.clear();
  for (const [name, tensor] of tensors) model.tensors.set(name.replace('kv_norm', 'norm'), tensor);
  const names = (await model.describe()).model.tensors.map(({ name }) => name);
  expect(names).toContain('blk.0.attn_kv_a_norm.weight');
});

test('the error for a missing expert gives its index', async () => {
  const model = await openPublished('lfm2-moe');
  for (const name of model.tensors.keys())
    if (name.includes('.experts.')) model.tensors.delete(name);
  await expect(model.describe()).rejects.toThrow(/QD-2302.*experts\.0\.w1/);
});
