/**
 * Goal: the forms in which the large mixtures of experts are published are read as they are meant, or refused.
 * Method: edited copies of their fixtures. conversion.test.ts and families.test.ts check the fixtures themselves.
 */

import { describe, expect, test } from 'vitest';
import type { Model } from '../../daemon/core/models/family.ts';
import { whyNotMeasured } from '../../daemon/core/models/from-gguf/gguf-checkpoint.ts';
import { u32 } from '../../daemon/core/models/key-values.ts';
import { ofTiktoken } from '../../daemon/core/models/vocabulary/tiktoken.ts';
import { parseFtype } from '../../daemon/core/recipe/ftypes.ts';
import { raiseUnmeasured } from '../../daemon/core/recipe/requirements.ts';
import { whyNotScored } from '../../daemon/core/score/comparable.ts';
import { type Edited, openPublished } from './edited.ts';
import { mixtures } from './families.ts';

const remove = (model: Edited, pattern: RegExp): void => {
  for (const name of [...model.tensors.keys()]) if (pattern.test(name)) model.tensors.delete(name);
};

test.each(mixtures)('a checkpoint of $name can be scored', async ({ name }) => {
  expect(whyNotScored((await (await openPublished(name)).describe()).model)).toBeUndefined();
});

test('refuses to run a deepseek2 GGUF with unsupported attention or routing', async () => {
  const { model } = await (await openPublished('deepseek3')).describe();
  const older: Model = {
    ...model,
    tensors: model.tensors.filter(({ name }) => !name.includes('attn_k_b')),
  };
  const key = 'deepseek2.expert_gating_func';
  const softmax = {
    ...model,
    parameters: model.parameters.map((each) => (each.key === key ? u32(key, 1) : each)),
  };
  expect(whyNotMeasured(model)).toBeUndefined();
  for (const other of [older, softmax]) {
    expect([whyNotMeasured(other), whyNotScored(other)]).toEqual(
      Array(2).fill('unsupported architecture deepseek2'),
    );
  }
});

describe('the MTP layer of GLM', () => {
  const counts = async (model: Edited): Promise<unknown[]> => {
    const { keys } = await model.describe();
    return ['block_count', 'nextn_predict_layers'].map((key) => keys.get(`glm4moe.${key}`));
  };

  test.each([/layers\.3\./, /layers\.3\.hnorm/])('is left out without %s', async (pattern) => {
    const model = await openPublished('glm4-moe');
    remove(model, pattern);
    expect(await counts(model)).toEqual([3, undefined]);
  });

  test('is not confused with an ordinary layer beyond num_hidden_layers', async () => {
    const model = await openPublished('glm4-moe');
    remove(model, /layers\.3\./);
    model.edit('config.json', (config) => void Object.assign(config, { num_hidden_layers: 2 }));
    await expect(model.describe()).rejects.toThrow(/QD-2303.*layers\.2\./);
  });
});

test.each<[string, object]>([
  ['zero points', { symmetric: false }],
  ['floats', { type: 'float' }],
  ['reordered columns', { actorder: 'group' }],
])("Kimi's experts with %s are refused", async (_, change) => {
  const model = await openPublished('kimi-k2');
  const config = JSON.stringify(model.json('config.json'));
  const more = JSON.stringify(change).slice(1, -1);
  const [key = ''] = Object.keys(change);
  model.text(
    'config.json',
    config.replace(new RegExp(`(?<="weights":[^}]*(?:\\{\\}[^}]*)?)"${key}":[^,}]+`), more),
  );
  await expect(model.describe()).rejects.toThrow('QD-2226');
});

test.each([
  ['kimi-k2', /layers\.1\.mlp\.experts\.2\.up_proj\.weight_scale/, 'QD-2226'],
  ['deepseek4', /^layers\.1\.ffn\.experts\.2\.w3\.scale/, 'QD-2226'],
  ['deepseek4', /^layers\.1\.attn\.wkv\.scale/, 'QD-2226'],
  ['qwen4-exp', /shard_11\./, 'the n-gram table has 11 × 32 rows'],
  ['qwen4-exp', /layer_multipliers/, 'layer_multipliers'],
])('%s without %s is refused', async (name, pattern, message) => {
  const model = await openPublished(name);
  remove(model, pattern);
  await expect(model.describe()).rejects.toThrow(message);
});

test('the multipliers of the n-gram hash keep all 64 bits', async () => {
  const model = await openPublished('qwen4-exp');
  const [name, tensor] =
    [...model.tensors].find(([each]) => each.endsWith('layer_multipliers')) ?? expect.unreachable();
  const values = [2n ** 62n + 1n, 2n ** 53n + 1n, 3n];
  model.tensors.set(name, { ...tensor, bytes: Buffer.from(BigInt64Array.from(values).buffer) });
  expect((await model.describe()).keys.get('qwen4exp.ple.layer_multipliers')).toEqual(values);
});

test('tensors without imatrix data get Q8_0 in a 2-bit file, unless a type is given', () => {
  const names = ['output_hc_fn', 'blk.1.attn_compressor_ape', 'blk.1.hc_attn_fn', 'output_hc_down'];
  const tensors = names.map((name) => ({
    name: `${name}.weight`,
    shape: [256, 4],
    sourceType: 'F32' as const,
  }));
  const wanted = names.map(
    (_, at) => ({ type: 'IQ2_XS', reason: at < 3 ? 'default' : 'override' }) as const,
  );
  const { assignments, raised } = raiseUnmeasured(wanted, tensors, parseFtype('IQ2_XS'), new Set());
  expect(assignments.map(({ type }) => type)).toEqual(['Q8_0', 'Q8_0', 'IQ2_XS', 'IQ2_XS']);
  expect(raised).toEqual([expect.stringContaining('Q8_0')]);
});

test('an unknown class is reported before a quantization that quantd cannot read', async () => {
  const model = await openPublished('deepseek4');
  model.tensors.set('x.qweight', { dtype: 'I32', shape: [1, 1], bytes: new Uint8Array(4) });
  await expect(model.describe()).rejects.toThrow('QD-2226');
  model.edit('config.json', (config) => ({ ...config, architectures: ['DeepseekV41ForCausalLM'] }));
  await expect(model.describe()).rejects.toThrow('QD-2301');
});

describe('tiktoken.model', () => {
  const lines = (...tokens: string[]): string =>
    tokens.map((token, rank) => `${btoa(token)} ${rank}\n`).join('');

  test('is reported if it is missing', async () => {
    const model = await openPublished('kimi-k2');
    model.files.delete('tiktoken.model');
    await expect(model.describe()).rejects.toThrow(/QD-2225.*tiktoken\.model/);
  });

  test("derives each token's merge, if any, from lower-ranked tokens", () => {
    const { model } = ofTiktoken(
      lines('a', 'b', ' ', 'b ', 'ab', 'ab ', 'aaa', 'aa'),
      'kimi-k2',
      () => [],
    );
    expect(model).toMatchObject({ merges: ['b Ġ', 'a b', 'a bĠ', 'a a'] });
  });

  test.each([
    ['a gap', 'YQ== 0\nYg== 2\n'],
    ['a repeated token', lines('a', 'a')],
    ['a long token', lines('a'.repeat(600))],
    ['a Git LFS pointer', 'version https://git-lfs.github.com/spec/v1\n'],
  ])('with %s is refused', (_, text) => {
    expect(() => ofTiktoken(text, 'kimi-k2', () => [])).toThrow('QD-2401');
  });
});
