/**
 * Goal: `quantd tune` refuses a SOURCE that the file was not made from, and accepts every file that was.
 * Method: dry runs on small models, some with edited weights. published/real-model.test.ts has a real fine-tune.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { openModel } from '../score/open-model.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';

const SOURCE = 'fixtures/tiny-gemma4-k';
const CALIBRATION = ['--calibration=default', '--chunks=2', '--ctx=64'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (name: string): string => join(scratch.path, name);
const plain = (type: string): string => at(`plain/m-${type}.gguf`);

async function quantize(source: string, folder: string, ...options: string[]): Promise<string[]> {
  await mustRunQuantd(['quantize', source, '--name=m', '--out', at(folder), ...options]);
  const files = readdirSync(at(folder)).filter((name) => /^m-[A-Z].*\.gguf$/.test(name));
  expect(files).not.toEqual([]);
  return files.map((name) => at(`${folder}/${name}`));
}

/** Returns everything that a dry run prints. */
async function check(source: string, file: string): Promise<string> {
  const options = ['--out', at('a.gguf'), '--dry-run', '--steps=1', '--ctx=16', '--score-chunks=0'];
  const { stdout, stderr } = await runQuantd(['tune', source, file, ...options]);
  return stdout + stderr;
}

async function expectAccepted(source: string, files: readonly string[]): Promise<void> {
  for (const file of files) {
    const printed = await check(source, file);
    expect(printed, file).toContain('dry run');
    expect(printed, file).not.toMatch(/differs|cannot compare/);
  }
}

/** Copies the F32 file, and multiplies each weight of the matching tensors by a pseudorandom 1 ± `change`. */
async function fineTune(pattern: RegExp, change: number): Promise<string> {
  const bytes = readFileSync(plain('F32'));
  const { model } = await openModel(plain('F32'));
  const ranges = model.tensors.flatMap(({ name, source }) =>
    pattern.test(name) && source.kind !== 'generated' ? [...source.parts] : [],
  );
  let seed = 1;
  for (const range of ranges) {
    for (let offset = range.offset; offset < range.offset + range.bytes; offset += 4) {
      seed = (seed * 48271) % (2 ** 31 - 1);
      bytes.writeFloatLE(bytes.readFloatLE(offset) * (seed % 2 ? 1 + change : 1 - change), offset);
    }
  }
  writeFileSync(at('edited.gguf'), bytes);
  return at('edited.gguf');
}

let plainFiles: string[];
beforeAll(async () => {
  scratch = await makeScratch('teacher');
  const types = '--type=F32,Q8_0,Q6_K,Q4_K_M,Q4_0,IQ3_XXS,Q2_K,IQ2_XXS';
  plainFiles = await quantize(SOURCE, 'plain', types, ...CALIBRATION);
});
afterAll(() => scratch.remove());

test('accepts plain files, including with a higher-precision GGUF as the teacher', async () => {
  await expectAccepted(SOURCE, plainFiles);
  await expectAccepted(plain('Q8_0'), [plain('Q6_K'), plain('IQ2_XXS')]);
});

test('accepts --best files, which are refined and have scaled channels', async () => {
  const best = ['--best', '--type=IQ2_XXS,Q4_K_M,Q8_0', '--score-chunks=0', ...CALIBRATION];
  await expectAccepted(SOURCE, await quantize(SOURCE, 'best', ...best));
});

const LAYOUTS = [
  'llama3',
  'qwen3-vl-moe',
  'qwen35-moe',
  'qwen3-next',
  'ministral3-fp8',
  'gemma3',
  'granite-moe',
  'mixtral',
  'phi3',
];

test.each(sampleCases(LAYOUTS, ['llama3', 'qwen3-vl-moe']))(
  'reads the weights of %s in GGUF order',
  async (family) => {
    const source = `fixtures/published/${family}`;
    await expectAccepted(source, await quantize(source, family, '--type=Q4_0'));
  },
);

test('refuses a light fine-tune at 8 bits, and says that 2 bits can hide it', async () => {
  expect(await check(SOURCE, plain('Q8_0'))).not.toContain('cannot tell');
  const edited = await fineTune(/attn_[qv]\.weight/, 0.04);
  expect(await check(edited, plain('Q8_0'))).toMatch(/QD-5312.*attn_[qv]\.weight differs/s);
  expect(await check(edited, plain('IQ2_XXS'))).toContain('cannot tell a fine-tune from its base');
});

test('refuses unrelated weights at 2 bits', async () => {
  expect(await check(await fineTune(/^blk/, 100), plain('IQ2_XXS'))).toContain('QD-5312');
});

test('warns about a full fine-tune at 2 bits', async () => {
  expect(await check(await fineTune(/./, 0.04), plain('IQ2_XXS'))).toContain('final norm differs');
});

test('prints the right order for swapped arguments', async () => {
  for (const source of [SOURCE, plain('F32'), plain('Q8_0')]) {
    expect(await check(plain('Q2_K'), source)).toContain(
      `quantd tune ${source} ${plain('Q2_K')} --out`,
    );
  }
});
