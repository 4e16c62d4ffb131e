/**
 * Goal: on a BF16 base, an adapter's own GGUF gives the logits of the merged file, or is refused. Method: llama.cpp.
 *
 * @module-tag long
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { published } from '../published/families.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { sampleEvery } from '../support/soak.ts';
import { adapters, copyAdapter, readJsonFile } from './fixtures.ts';
import { drop } from './in-process.ts';

// Rounding the merged weights to BF16 moves the logits by up to 0.02 of their length.
const DISTANCE_MAX = 0.03;
const withoutDown = drop('experts.lora_');

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (name: string): string => join(scratch.path, name);
beforeAll(async () => {
  scratch = await makeScratch('adapter-only');
  return scratch.remove;
});

const convertAlone = (folder: string, out: string, ...options: string[]) =>
  runQuantd(['convert', folder, '--adapter-only', '--out', out, ...options]);

describe.skipIf(whyNoOracle() !== undefined)('in llama.cpp', () => {
  const oracle = openOracle();
  afterAll(() => oracle.close());

  async function compare(name: string, type: string): Promise<void> {
    const folder = copyAdapter(name, at(name), name === 'gemma4-experts' ? withoutDown : {});
    const { model, base_model_name_or_path: source = model } = readJsonFile(
      folder,
      'adapter_config.json',
    );
    const [base, merged, lora] = [
      `${folder}-base.gguf`,
      `${folder}-whole.gguf`,
      `${folder}-lora.gguf`,
    ];
    await mustRunQuantd(['convert', source, '--type', 'BF16', '--out', base]);
    await mustRunQuantd(['convert', folder, '--type', 'BF16', '--out', merged]);
    expect(await convertAlone(folder, lora, '--type', type)).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining('error'),
    });
    const { tokens } = readJsonFile(folder, 'logits.json');
    const compute = async (file: string, adapter?: string) => [
      ...((await oracle.allLogits(file, [tokens], adapter))[0]?.at(-1) ?? []),
    ];
    const expected = await compute(merged);
    const measure = (logits: number[]): number =>
      Math.hypot(...expected.map((logit, id) => logit - (logits[id] ?? Number.NaN))) /
      Math.hypot(...expected);
    expect(measure(await compute(base, lora))).toBeLessThan(DISTANCE_MAX);
    expect(measure(await compute(base))).toBeGreaterThan(2 * DISTANCE_MAX);
  }

  test('an adapter of the original fits a refined file, whose channels are not scaled', async () => {
    const folder = copyAdapter('llama-lora', at('fitting'), {});
    const { base_model_name_or_path: source } = readJsonFile(folder, 'adapter_config.json');
    const [merged, lora] = [at('fitting-whole.gguf'), at('fitting-lora.gguf')];
    await mustRunQuantd(['convert', folder, '--type', 'BF16', '--out', merged]);
    await convertAlone(folder, lora, '--type', 'F32');
    const options = ['--name', 'm', '--chunks', '4', '--ctx', '64', '--out', at('fitted')];
    await mustRunQuantd(['quantize', source, '--type', 'Q5_1_R,Q5_1_MIXR', ...options]);
    const { tokens } = readJsonFile(folder, 'logits.json');
    const compute = async (file: string, adapter?: string) => [
      ...((await oracle.allLogits(file, [tokens], adapter))[0]?.at(-1) ?? []),
    ];
    const expected = await compute(merged);
    const measure = (logits: number[]): number =>
      Math.hypot(...expected.map((logit, id) => logit - (logits[id] ?? Number.NaN)));
    const refined = at('fitted/m-Q5_1_R.gguf');
    expect(measure(await compute(refined, lora))).toBeLessThan(measure(await compute(refined)) / 2);
    // This model's channels are so alike that scaling them hardly moves the logits, but it changes the norms.
    await mustRunQuantd(['convert', source, '--type', 'BF16', '--out', at('fitting-base.gguf')]);
    const normsOf = async (file: string) =>
      (await readGguf(file)).tensors
        .flatMap(({ name, bytes }) =>
          name.includes('norm') ? `${name} ${bytes.toString('hex')}` : [],
        )
        .sort();
    const original = await normsOf(at('fitting-base.gguf'));
    expect(await normsOf(refined)).toEqual(original);
    expect(await normsOf(at('fitted/m-Q5_1_MIXR.gguf'))).not.toEqual(original);
  });

  const title = '%s in %s has the logits of the merged file';
  test.each([
    ['llama-lora', 'F32'],
    ['gemma4-lora', 'F32'],
    ['qwen35-lora', 'F32'],
  ])(title, compare);
  test.each(
    sampleEvery(
      [
        ['llama-embedding', 'F32'],
        ['llama-patterns', 'F16'],
        ['llama-rslora', 'BF16'],
        ['gemma4-experts', 'F32'],
        ['qwen35-experts', 'F32'],
        ['qwen35-mlx', 'F16'],
        ['mixtral-experts', 'F32'],
        ['granite-experts', 'F32'],
      ],
      2,
    ),
  )(title, compare);
});

test('refuses an adapter that was trained with another chat template, unless that is allowed', async () => {
  const folder = copyAdapter('llama-lora', at('templated'));
  writeFileSync(join(folder, 'chat_template.jinja'), '{{ messages[0].content }}');
  const { stderr } = await convertAlone(folder, at('templated.gguf'));
  expect(stderr).toMatch(/QD-2955.*merge it instead/s);
  await convertAlone(folder, at('templated.gguf'), '--allow', 'QD-2955');
  expect(existsSync(at('templated.gguf'))).toBe(true);
});

test.each([
  ['llama-dora', 'DoRA'],
  ['llama-saved', 'saved modules'],
  ['llama-added', 'saved modules'],
  ['llama-tokens', 'trained tokens'],
  ['qwen2-bias', 'cannot hold'],
  ['gemma4-embedding', 'one tensor'],
  ['gemma4-vision', 'text model'],
  ['gemma4-experts', 'ffn_down_exps'],
  ['deepseek3-latent', 'factors for'],
])('refuses %s, with a command that merges it', async (name, why) => {
  const { stderr } = await convertAlone(join(adapters, name), at(`${name}.gguf`));
  expect(stderr).toMatch(new RegExp(`QD-2237.*${why}`, 's'));
  expect(existsSync(at(`${name}.gguf`))).toBe(false);
  const [, command = ''] = /merge it instead: quantd (.*)/.exec(stderr) ?? [];
  await mustRunQuantd(command.split(' '));
  expect(existsSync(at(`${name}-merged.gguf`))).toBe(true);
});

test('a repeated command succeeds, and a changed adapter needs --overwrite', async () => {
  const folder = copyAdapter('llama-lora', at('repeated'));
  const repeat = (...options: string[]) =>
    convertAlone(folder, join(folder, 'lora.gguf'), ...options);
  expect([await repeat(), await repeat()]).toMatchObject([{ code: 0 }, { code: 0 }]);
  copyAdapter('llama-lora', folder, { config: { lora_alpha: 1 } });
  expect((await repeat()).stderr).toContain('--overwrite');
  expect(await repeat('--overwrite')).toMatchObject({ code: 0 });
});

test("quantize refuses an adapter's GGUF, also with --base", async () => {
  await convertAlone(join(adapters, 'llama-lora'), at('lora.gguf'));
  for (const base of [[], ['--base', adapters]]) {
    const { stderr } = await runQuantd([
      'quantize',
      at('lora.gguf'),
      ...base,
      '--type',
      'Q8_0',
      '--out',
      at('out'),
    ]);
    expect(stderr).toMatch(/LoRA adapter in GGUF form.*folder from which it was made/s);
  }
});

test("accepts a template that gives the same prompts as the base model's", async () => {
  const folder = copyAdapter('llama-lora', at('commented'));
  const template = readFileSync(join(published, 'llama3', 'chat_template.jinja'), 'utf8');
  writeFileSync(join(folder, 'chat_template.jinja'), `{# for training #}${template}`);
  expect(await convertAlone(folder, at('commented.gguf'))).toMatchObject({ code: 0 });
});
