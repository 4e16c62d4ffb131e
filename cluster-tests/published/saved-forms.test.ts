/**
 * Goal: a fine-tune says the same however its owner's tools have saved it.
 * Method: one generated checkpoint, written again in forms that people have; each is described as a
 * command would.
 */

import { cp, mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { openSource } from '../../daemon/adapters/disk/source/source-directory.ts';
import { describeModel } from '../../daemon/core/models/families.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { writeCheckpoint } from '../support/checkpoints/generate.ts';
import { drawSpec } from '../support/checkpoints/spec.ts';
import { makeScratch } from '../support/quantd.ts';

const CONTROL = 3;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let template: string;
beforeAll(async () => {
  scratch = await makeScratch('saved-forms');
  const spec = drawSpec(7);
  await writeCheckpoint(at('plain'), spec);
  await writeCheckpoint(at('whole'), { ...spec, shards: 1, vision: false });
  const output = await describe('plain');
  template = String(output.keys.get('tokenizer.chat_template'));
  expect(template).toContain('<|turn>');
});
afterAll(() => scratch.remove());

type Json = Record<string, unknown>;
const at = (...names: string[]): string => join(scratch.path, ...names);

async function describe(folder: string) {
  const hashFile = () => Promise.reject(new Error('nothing is hashed'));
  const source = await openSource(at(folder), { hashFile });
  const { checkpoint, notices } = await openCheckpoint(source).finally(() => source.close());
  const { vocabulary } = describeModel(checkpoint, 'x');
  return { notices, keys: new Map(vocabulary.map(({ key, value }) => [key, value.value])) };
}

/** A copy without any template, with tokenizer_config.json as `change` makes it. */
async function save(folder: string, change: (config: Json) => Json): Promise<string> {
  await cp(at('plain'), at(folder), { recursive: true });
  await writeFile(at(folder, 'chat_template.jinja'), template);
  const file = at(folder, 'tokenizer_config.json');
  const { chat_template: _own, ...config } = JSON.parse(await readFile(file, 'utf8')) as Json;
  await writeFile(file, JSON.stringify(change(config)));
  return folder;
}

async function typeOf(folder: string, token: string): Promise<unknown> {
  const { keys } = await describe(folder);
  const tokens = keys.get('tokenizer.ggml.tokens') as readonly string[];
  return (keys.get('tokenizer.ggml.token_type') as readonly number[])[tokens.indexOf(token)];
}

const turns = { sot_token: '<|turn>', eot_token: '<turn|>' };
const without = ({ sot_token, eot_token, additional_special_tokens, ...config }: Json): Json => ({
  ...config,
  extra_special_tokens: [],
});

test.each<[string, (config: Json) => Json]>([
  ['as keys of their own', (config) => ({ ...without(config), ...turns })],
  [
    'in a map, as transformers 5 saves a fine-tune',
    (config) => ({ ...without(config), model_specific_special_tokens: turns }),
  ],
  ['in a list', (config) => ({ ...without(config), extra_special_tokens: Object.values(turns) })],
])('turn markers become control tokens when declared %s', async (form, change) => {
  expect(await typeOf(await save(form, change), '<|turn>')).toBe(CONTROL);
});

test('undeclared turn markers stay plain text', async () => {
  expect(await typeOf(await save('unnamed', without), '<|turn>')).not.toBe(CONTROL);
});

test('strips the byte order mark from a chat template', async () => {
  await save('marked', (config) => config);
  await writeFile(at('marked', 'chat_template.jinja'), `\ufeff${template}`);
  expect((await describe('marked')).keys.get('tokenizer.chat_template')).toBe(template);
});

test('uses the newer of two chat templates, and reports the other', async () => {
  await save('older', (config) => ({ ...config, chat_template: 'older' }));
  const { keys, notices } = await describe('older');
  expect(keys.get('tokenizer.chat_template')).toBe(template);
  expect(notices.join()).toContain('tokenizer_config.json has a different chat template');
});

test('an additional chat template is kept under its name', async () => {
  await save('tools', (config) => config);
  await mkdir(at('tools', 'additional_chat_templates'));
  await writeFile(at('tools', 'additional_chat_templates', 'tool_use.jinja'), 'T');
  const { keys } = await describe('tools');
  expect(keys.get('tokenizer.chat_template.tool_use')).toBe('T');
  expect(keys.get('tokenizer.chat_templates')).toEqual(['tool_use']);
});

test('reads tokens that a fine-tune added only in tokenizer_config.json', async () => {
  const tokenizer = JSON.parse(await readFile(at('plain', 'tokenizer.json'), 'utf8')) as Tokenizer;
  const { vocab, merges } = tokenizer.model;
  const id = Object.keys(vocab).length - 1;
  await save('added', (config) => {
    return { ...config, added_tokens_decoder: { [id]: { content: '<mine>', special: false } } };
  });
  // As if it were the base model's, which does not know the last one.
  const known = Object.fromEntries(Object.entries(vocab).filter(([, other]) => other !== id));
  const isKnown = (merge: string): boolean =>
    [...merge.split(' '), merge.replace(' ', '')].every((part) => Object.hasOwn(known, part));
  const model = { ...tokenizer.model, vocab: known, merges: merges.filter(isKnown) };
  await writeFile(at('added', 'tokenizer.json'), JSON.stringify({ ...tokenizer, model }));
  const { keys } = await describe('added');
  expect((keys.get('tokenizer.ggml.tokens') as readonly string[]).at(id)).toBe('<mine>');
});

interface Tokenizer {
  readonly model: {
    readonly vocab: Readonly<Record<string, number>>;
    /** `left right`, as older exports have them. */
    readonly merges: readonly string[];
  };
}

/** Writes all tensors into one file, under the names that `rename` gives them. */
async function renameTensors(
  folder: string,
  rename: (name: string) => string,
  { keepsIndex = false } = {},
): Promise<void> {
  await cp(at('whole'), at(folder), { recursive: true });
  const path = at(folder, 'model.safetensors');
  const bytes = await readFile(path);
  const length = Number(bytes.readBigUInt64LE());
  const header = JSON.parse(bytes.toString('utf8', 8, 8 + length)) as Json;
  const renamed = Object.entries(header).map(([name, value]) => [
    name === '__metadata__' ? name : rename(name),
    value,
  ]);
  const text = Buffer.from(JSON.stringify(Object.fromEntries(renamed)));
  const size = Buffer.alloc(8);
  size.writeBigUInt64LE(BigInt(text.length));
  await writeFile(path, Buffer.concat([size, text, bytes.subarray(8 + length)]));
  if (keepsIndex) {
    const index = { weight_map: { a: 'model-00001-of-00002.safetensors' } };
    await writeFile(at(folder, 'model.safetensors.index.json'), JSON.stringify(index));
  }
}

const prefix = /^model\.(?:language_model\.)?/;

test.each<[string, (name: string) => string]>([
  ['of a merged adapter', (name) => `base_model.model.${name}`],
  ['of a compiled model', (name) => `_orig_mod.${name}`],
  ['of the inner model alone', (name) => name.replace(prefix, '')],
])('reads the tensor names %s', async (form, rename) => {
  await renameTensors(form, rename);
  expect((await describe(form)).keys.size).toBeGreaterThan(5);
});

test('reads a single weights file despite a stale shard index beside it', async () => {
  await renameTensors('stale', (name) => name, { keepsIndex: true });
  expect((await describe('stale')).notices.join()).toContain('earlier save');
});

test.each<[string, Json, string, RegExp]>([
  ['bitsandbytes', { quant_method: 'bitsandbytes' }, 'weight.absmax', /by bitsandbytes/],
  ['GPTQ', { quant_method: 'gptq', bits: 4 }, 'qweight', /by gptq/],
  ['AWQ', { quant_method: 'awq', bits: 4 }, 'qweight', /by awq/],
  ['FP8', { quant_method: 'fp8' }, 'weight_scale_inv', /by fp8/],
  ['NVFP4', { quant_algo: 'NVFP4' }, 'weight_scale_2', /by NVFP4/],
  ['compressed-tensors', { quant_method: 'compressed-tensors' }, 'weight_packed', /by compressed/],
])(
  'a checkpoint quantized by %s is refused with advice on what to use instead',
  async (form, method, ending, why) => {
    await renameTensors(form, (name) => name.replace('q_proj.weight', `q_proj.${ending}`));
    const path = at(form, 'config.json');
    const own = JSON.parse(await readFile(path, 'utf8')) as Json;
    const config = { ...own, quantization_config: method, _name_or_path: 'org/Model-7B' };
    await writeFile(path, JSON.stringify(config));
    await expect(describe(form)).rejects.toMatchObject({
      kind: { code: 'QD-2226' },
      detail: {
        why: expect.stringMatching(why),
        remedies: [{ text: 'use the original model: org/Model-7B' }],
      },
    });
  },
);

test.each([
  ['qweight', /GPTQ or AWQ/],
  ['weight.absmax', /bitsandbytes/],
  ['weight_packed', /compressed-tensors/],
  ['scales', /MLX/],
  ['weight_scale_inv', /FP8/],
])('a packed checkpoint is detected from its tensor names: %s', async (ending, why) => {
  await renameTensors(ending, (name) => name.replace('q_proj.weight', `q_proj.${ending}`));
  await expect(describe(ending)).rejects.toMatchObject({
    kind: { code: 'QD-2226' },
    detail: { why: expect.stringMatching(why) },
  });
});

test('JSON files saved with a byte order mark are read', async () => {
  await cp(at('plain'), at('json'), { recursive: true });
  for (const file of ['config.json', 'tokenizer_config.json']) {
    await writeFile(at('json', file), `\ufeff${await readFile(at('json', file), 'utf8')}`);
  }
  expect((await describe('json')).keys).toEqual((await describe('plain')).keys);
});
