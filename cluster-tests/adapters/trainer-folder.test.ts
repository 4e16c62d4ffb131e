/**
 * Goal: whatever a trainer has saved is applied, or named with the way to apply it. Method: edited fixtures.
 *
 * @module-tag long
 */

import { cpSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { noticeText } from '../../proto/events/notices.ts';
import { mustRunQuantd, runQuantd } from '../support/quantd.ts';
import {
  adapters,
  copyAdapter,
  copyModel,
  type Edit,
  published,
  readJsonFile,
  writeFiles,
} from './fixtures.ts';
import { digest, mapTensors, rename, setUpAdapters } from './in-process.ts';

const { newFolder, copy, describe, merge } = setUpAdapters();
const BASE = join(published, 'llama3');
const CONFIG = readJsonFile(BASE, 'config.json');
const LONGER = {
  ...CONFIG,
  rope_parameters: { rope_type: 'linear', factor: 4, rope_theta: 500_000 },
  max_position_embeddings: 8192,
};
const naming = (base: string): Edit => ({ config: { base_model_name_or_path: base } });
const digestMerged = async (folder: string, base?: string) => digest(await merge(folder, base));

async function read(...wanted: Parameters<typeof describe>) {
  const { model, notices } = await describe(...wanted);
  const keys = [...model.parameters, ...model.vocabulary].map(({ key, value }) => [
    key,
    value.value,
  ]);
  return { keys: Object.fromEntries(keys), notes: notices.map(noticeText).join('\n') };
}

const withThreeCopies = mapTensors((tensor) => {
  if (!/(?:embed_tokens|lm_head)\.weight$/.test(tensor.name)) return tensor;
  const inside = (wrapper: string) => tensor.name.replace(/weight$/, `${wrapper}.weight`);
  const frozen = {
    ...tensor,
    name: inside('original_module'),
    bytes: Buffer.alloc(tensor.bytes.length),
  };
  return [frozen, { ...tensor, name: inside('modules_to_save') }, tensor];
});
const inLayer = (wrapper: string) => rename(/layers\.\d+\./, `$&${wrapper}.`);
const withName = rename(/lora_\w+|trainable_tokens_delta/, '$&.default');

test.each<[string, string, Edit]>([
  ['llama-added', 'three copies of each table', withThreeCopies],
  ['gemma4-saved', 'three copies of each table', withThreeCopies],
  [
    'gemma4-saved',
    'only wrapped tables',
    rename(/(embed_tokens|lm_head)\./, '$1.modules_to_save.default.'),
  ],
  ['llama-lora', "the adapter's name", withName],
  ['llama-dora-embedding', "the adapter's name", withName],
  ['llama-tokens', "the adapter's name", withName],
  ['llama-lora', 'activation checkpointing', inLayer('_checkpoint_wrapped_module')],
  ['llama-lora', 'compiled and sharded layers', inLayer('_fsdp_wrapped_module._orig_mod')],
  ['llama-embedding', "Tinker's head", rename('lm_head', 'model.unembed_tokens')],
  ['llama-lora', 'MiCA', { config: { init_lora_weights: 'mica' } }],
  [
    'llama-mlx',
    "Unsloth's config",
    { config: { peft_type: 'LORA', use_cce: true, model: null, base_model_name_or_path: BASE } },
  ],
])('reads %s with %s', async (name, _, edit) => {
  expect(await digestMerged(copy(name, edit))).toEqual(await digestMerged(join(adapters, name)));
});

test('names an adapter beside or below a model, and applies it with --base', async () => {
  const expected = await digestMerged(join(adapters, 'llama-lora'));
  const together = copyModel('llama3', copy('llama-lora'));
  expect((await describe(together)).notices).toMatchObject([
    { kind: { code: 'QD-2950' }, detail: { hint: expect.stringContaining(`--base ${together}.`) } },
  ]);
  expect(await digestMerged(together, together)).toEqual(expected);
  expect((await read(together, { base: together })).notes).not.toContain('not ');

  const exported = copyModel('llama3', newFolder());
  const inner = copyAdapter('llama-lora', join(exported, 'lora_adapter'));
  expect((await read(exported)).notes).toContain(`${inner} --base ${exported}`);
  expect(await digestMerged(inner, exported)).toEqual(expected);
  await expect(describe(exported, { base: BASE })).rejects.toThrow('has one in lora_adapter');
});

test.each([
  ['adapters', (folder: string) => copyAdapter('llama-lora', folder), {}],
  ['models', (folder: string) => copyModel('llama3', folder), {}],
  [
    'an interrupted run',
    (folder: string) => copyAdapter('llama-lora', folder),
    { 'adapter_config.json': { peft_type: 'LORA' }, 'config.json': CONFIG },
  ],
])('names the checkpoints of %s, the latest first', async (_, save, files) => {
  const folder = writeFiles(newFolder(), files);
  for (const step of ['500', '1000', '1000/ref']) save(join(folder, `checkpoint-${step}`));
  for (const base of [undefined, BASE]) {
    await expect(describe(folder, { base })).rejects.toMatchObject({
      message: expect.stringContaining('in checkpoint-1000, checkpoint-1000/ref, checkpoint-500'),
      detail: { hint: expect.stringContaining(join(folder, 'checkpoint-1000')) },
    });
  }
});

test('merges the specified MLX-LM training step', async () => {
  const folder = copy('llama-mlx');
  const earlier = copy(
    'llama-mlx',
    mapTensors((each) => (each.name.includes('q_proj') ? [] : each)),
  );
  const step = join(folder, '0000100_adapters.safetensors');
  cpSync(join(earlier, 'adapters.safetensors'), step);
  expect(await digestMerged(step)).toEqual(await digestMerged(earlier));
  expect(await digestMerged(step)).not.toEqual(await digestMerged(folder));
  rmSync(join(folder, 'adapters.safetensors'));
  await expect(describe(folder)).rejects.toThrow('weights in 0000100_adapters');
});

test('applies the settings of training', async () => {
  const folder = writeFiles(copy('llama-lora'), {
    'config.json': { ...LONGER, rms_norm_eps: 0.1 },
  });
  const trained = {
    'llama.rope.scaling.type': 'linear',
    'llama.rope.scaling.factor': 4,
    'llama.context_length': 8192,
    'llama.attention.layer_norm_rms_epsilon': expect.closeTo(0.1),
  };
  expect((await read(folder)).keys).toMatchObject(trained);
  const checkpoint = copyAdapter('llama-lora', join(folder, 'checkpoint-1'));
  expect((await read(checkpoint)).keys).toMatchObject(trained);
});

test('ignores a config.json that was only saved differently', async () => {
  const { rope_theta, ...rope_scaling } = CONFIG.rope_parameters;
  const config = {
    ...CONFIG,
    rope_parameters: undefined,
    rope_theta,
    rope_scaling,
    use_cache: false,
    vocab_size: 1,
    quantization_config: { load_in_4bit: true },
  };
  expect(await read(writeFiles(copy('llama-lora'), { 'config.json': config }))).toEqual(
    await read(copy('llama-lora')),
  );
});

test("applies the adapter's pooling", async () => {
  const folder = writeFiles(copy('llama-lora'), {
    'modules.json': [{ path: '1_Pooling', type: 'sentence_transformers.models.Pooling' }],
    '1_Pooling/config.json': { pooling_mode_lasttoken: true },
  });
  expect((await read(folder)).keys['llama.pooling_type']).toBe(3);
});

test("uses the tokenizer in the parent folder, unless it is another model's", async () => {
  const folder = copy('llama-added');
  const expected = await read(folder);
  expect(expected.notes).not.toContain('lacks');
  for (const file of ['tokenizer.json', 'tokenizer_config.json', 'chat_template.jinja']) {
    renameSync(join(folder, file), join(folder, '..', file));
  }
  expect((await read(folder)).keys).toEqual(expected.keys);
  cpSync(join(published, 'mistral/tokenizer.json'), join(folder, '../tokenizer.json'));
  expect((await read(folder)).notes).toMatch(/is not used.*tokens that the tokenizer lacks/s);
});

test('looks for a relative base in every parent, and refuses to choose between two', async () => {
  const root = newFolder();
  const first = copyModel('llama3', join(root, 'merged'));
  const folder = copyAdapter('llama-lora', join(root, 'saves/tiny/lora/sft'), naming('./merged'));
  symlinkSync(first, join(root, 'saves/merged'));
  const workingDirectory = root;
  expect((await read(folder)).notes).toContain(`into ${root}/saves/merged`);
  const second = copyModel('llama3', join(dirname(folder), 'merged'));
  await expect(describe(folder, { workingDirectory })).rejects.toThrow(`${first} or ${second}`);
});

test("looks in the user's working directory, not in the daemon's", async () => {
  const directory = newFolder();
  copyModel('llama3', join(directory, 'tiny'));
  const folder = copy('llama-lora', naming('tiny'));
  const convert = ['convert', folder, '--type', 'BF16', '--out', join(directory, 'a.gguf')];
  expect((await runQuantd(convert)).stderr).toContain('tiny was not found');
  await mustRunQuantd(convert, { directory });
  await mustRunQuantd(['choose', folder, '--fits', '8GB'], { directory });
});

test('names the line of a mistake in adapter_config.json', async () => {
  const folder = writeFiles(copy('llama-lora'), { 'adapter_config.json': '{\n"r": 2,\n}' });
  await expect(describe(folder)).rejects.toMatchObject({
    detail: { line: 3, hint: expect.stringMatching(/^fix/) },
  });
});
