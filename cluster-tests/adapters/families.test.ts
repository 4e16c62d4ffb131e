/**
 * Goal: an adapter on all linear layers of a family is merged correctly, and its own GGUF works or is refused.
 * Method: random factors, against a plain merge and against llama.cpp's logits with `--lora`.
 *
 * @module-tag long
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { widenCheckpoint } from '../forward/checkpoints.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { recent } from '../published/families.ts';
import { differences, listGguf } from '../published/listing.ts';
import { seededRandom } from '../support/checkpoints/random.ts';
import { readSafetensors, writeSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';
import { published, writeFiles } from './fixtures.ts';
import { writeMerged } from './plain-merge.ts';

const RANK = 2;
const TOKENS = [5, 16, 27, 38, 49, 60, 71, 82];
// What PEFT's `all-linear` leaves out, and what is not part of the model that runs.
const UNTRAINED = /embed|lm_head|\.gate\.|router|mtp\.|visual|vision/;
/** Modules whose factors llama.cpp does not apply. */
const REFUSED: Readonly<Record<string, RegExp>> = { 'glm5-next': /self_attn/ };

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('adapter-families');
  return scratch.remove;
});

function writeAdapter(base: string, folder: string, isTrained: (name: string) => boolean): string {
  const random = seededRandom(1);
  const factor = (name: string, rows: number, columns: number, deviation: number) => {
    const numbers = Float32Array.from(
      { length: rows * columns },
      () => deviation * random.normal(),
    );
    return { name, dtype: 'F32', shape: [rows, columns], bytes: Buffer.from(numbers.buffer) };
  };
  const { tensors } = readSafetensors(readFileSync(join(base, 'model.safetensors')));
  const mtp = tensors
    .find(({ name }) => name.endsWith('.eh_proj.weight'))
    ?.name.replace('eh_proj.weight', '');
  const factors = tensors
    .filter(({ name }) => mtp === undefined || !name.startsWith(mtp))
    .flatMap(({ name, shape }) => {
      const [rows = 0, columns = 0] = shape;
      if (
        shape.length !== 2 ||
        !name.endsWith('.weight') ||
        UNTRAINED.test(name) ||
        !isTrained(name)
      )
        return [];
      const path = `base_model.model.${name.replace(/\.weight$/, '')}`;
      return [
        factor(`${path}.lora_A.weight`, RANK, columns, 1 / Math.sqrt(columns)),
        factor(`${path}.lora_B.weight`, rows, RANK, 0.1),
      ];
    });
  const config = { peft_type: 'LORA', r: RANK, lora_alpha: RANK, base_model_name_or_path: base };
  writeFiles(folder, { 'adapter_config.json': config });
  writeFileSync(join(folder, 'adapter_model.safetensors'), writeSafetensors(factors));
  return folder;
}

async function convert(source: string, type: string, out: string): Promise<string> {
  await mustRunQuantd(['convert', source, '--type', type, '--name', 'm', '--out', out]);
  return out;
}

const names = sampleCases(
  recent.map(({ name }) => name),
  ['lfm2', 'nemotron3', 'granite4-h', 'qwen3-next'],
);

test.each(names)('merging an adapter into %s matches a reference merge', async (name) => {
  const [base, folder] = [join(published, name), join(scratch.path, name)];
  const adapter = writeAdapter(base, folder, () => true);
  const tensorsOf = async (source: string, out: string) => {
    const { tensors } = await listGguf(await convert(source, 'BF16', out));
    return { keys: {}, tensors };
  };
  const plain = await tensorsOf(
    writeMerged(adapter, base, `${folder}-plain`),
    `${folder}-plain.gguf`,
  );
  expect(differences(await tensorsOf(adapter, `${folder}.gguf`), plain)).toEqual([]);
});

describe.skipIf(whyNoOracle() !== undefined)('in llama.cpp', () => {
  const oracle = openOracle();
  afterAll(() => oracle.close());

  test.each(names)("an adapter's own GGUF gives %s the logits of the merged file", async (name) => {
    const [base, folder] = [join(published, name), join(scratch.path, `${name}-alone`)];
    const adapter = writeAdapter(base, folder, (module) => !REFUSED[name]?.test(module));
    const lora = `${folder}-lora.gguf`;
    await mustRunQuantd(['convert', adapter, '--adapter-only', '--type', 'F32', '--out', lora]);
    const logitsOf = async (file: string, added?: string): Promise<number[]> =>
      (await oracle.allLogits(file, [TOKENS], added)).flat().flatMap((row) => [...row]);
    const wide = `${folder}-base`;
    await widenCheckpoint(base, wide);
    const merged = writeAdapter(wide, `${folder}-wide`, (module) => !REFUSED[name]?.test(module));
    const expected = await logitsOf(await convert(merged, 'F32', `${folder}-merged.gguf`));
    const distance = (logits: number[]): number =>
      Math.hypot(...expected.map((logit, at) => logit - (logits[at] ?? Number.NaN))) /
      Math.hypot(...expected);
    const plain = await convert(base, 'F32', `${wide}.gguf`);
    expect(distance(await logitsOf(plain, lora))).toBeLessThan(1e-3);
    expect(distance(await logitsOf(plain))).toBeGreaterThan(0.03);
  });
});

test.each(Object.entries(REFUSED))(
  'factors that llama.cpp would not apply to %s are refused',
  async (name, modules) => {
    const folder = join(scratch.path, `${name}-refused`);
    const adapter = writeAdapter(join(published, name), folder, (module) => modules.test(module));
    const { stderr } = await runQuantd([
      'convert',
      adapter,
      '--adapter-only',
      '--out',
      `${folder}.gguf`,
    ]);
    expect(stderr).toContain('QD-2237');
  },
);
