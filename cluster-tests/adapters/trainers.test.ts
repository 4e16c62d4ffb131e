/**
 * Goal: every family is read under the names that transformers, PEFT and MLX-LM really save.
 * Method: their listings, filled with seeded values, against the logits that those programs gave for them.
 */

import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { families, familyOf } from '../../daemon/core/models/families.ts';
import { largestDifference } from '../forward/compare.ts';
import { openKernels, openNative } from '../forward/native-model.ts';
import { observeNative } from '../forward/native-run.ts';
import { writeSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { setUpAdapters, WEIGHTS } from './in-process.ts';
import {
  FORMS,
  type Listing,
  listedModels,
  openListedModel,
  readListings,
  TOKENS,
  writeBase,
} from './listings.ts';
import { seededTensors, writeAdapter } from './seeded.ts';

// Spark has the exact GELU, where llama.cpp and quantd have the one with tanh.
const toleranceOf = (name: string): number => (name === 'spark25' ? 2e-3 : 2e-4);

/** By class and architecture: why a family has no listing. */
const UNLISTED = {
  'Gemma4AssistantForCausalLM gemma4-assistant': 'a draft head has no logits without its model',
  'GraniteMoeHybridForCausalLM granitemoe': 'granite4-h has the same modules',
  'Qwen4ExpForConditionalGeneration qwen4exp':
    'without an n-gram table, it has a part of the modules of qwen4-exp',
  'Qwen4ForConditionalGeneration qwen4exp':
    'it has the streams of qwen4-exp, and the MLP of qwen35',
};

const OTHER_LAYOUT = 'stores it in another layout';
const SHIFTED_NORM = 'may not have added 1';
const REFUSED: Readonly<Record<string, string>> = {
  'deepseek3 mlxFull': OTHER_LAYOUT,
  'glm4-moe-lite mlxFull': OTHER_LAYOUT,
  'gpt-oss mlxFull': OTHER_LAYOUT,
  'gpt-oss mlxLora': OTHER_LAYOUT,
  'inkling2 peftExperts': OTHER_LAYOUT,
  'qwen3-vl-moe mlxFull': OTHER_LAYOUT,
  'qwen3-vl-moe mlxLora': OTHER_LAYOUT,
  'qwen3-next mlxFull': SHIFTED_NORM,
  'qwen35 mlxFull': SHIFTED_NORM,
  'qwen35-moe mlxFull': SHIFTED_NORM,
};

const { newFolder, merge } = setUpAdapters();
const kernels = openKernels();
afterAll(() => kernels.close());

test('every family has a listing for each saved form, or a reason why not', async () => {
  // Encoder-only models have no logits; embedders/adapters.test.ts compares their merged weights.
  const unlisted = new Set(families.filter(({ isEncoderOnly }) => !isEncoderOnly));
  for (const name of listedModels) {
    expect(Object.keys(readListings(name)), name).toEqual(FORMS);
    unlisted.delete(familyOf({ config: (await openListedModel(name)).json('config.json') }));
  }
  const names = [...unlisted].map(({ classes, architecture }) => `${classes[0]} ${architecture}`);
  expect(names).toEqual(Object.keys(UNLISTED));
});

async function writeCheckpoint(name: string, listing: Listing): Promise<string> {
  const model = await openListedModel(name);
  const integers = [...model.tensors].filter(([, { dtype }]) => dtype === 'I64');
  model.tensors.clear();
  for (const tensor of seededTensors(listing.tensors)) {
    // Tables of integers keep their published values.
    const table = integers.find(
      ([other]) => other.split('.').at(-1) === tensor.name.split('.').at(-1),
    );
    model.tensors.set(tensor.name, table?.[1] ?? tensor);
  }
  const resaved = model.files.get('config-5.json');
  if (resaved !== undefined) model.files.set('config.json', resaved);
  return await model.write(newFolder());
}

async function writeMerged(base: string, { config = {}, tensors }: Listing): Promise<string> {
  const merged = await merge(writeAdapter(newFolder(), config, tensors), base);
  const folder = newFolder();
  cpSync(base, folder, { recursive: true });
  writeFileSync(join(folder, WEIGHTS), writeSafetensors([...merged.values()]));
  return folder;
}

async function measureDifference(folder: string, { logits }: Listing): Promise<number> {
  const model = await openNative(kernels, folder);
  const { head } = await observeNative(model, [Int32Array.from(TOKENS)]);
  const last = head.logits.subarray(-head.logits.length / TOKENS.length);
  return largestDifference(last.subarray(0, logits.length), logits);
}

describe.each(listedModels)('%s', { tags: 'long' }, (name) => {
  const listings = readListings(name);
  const { mlx } = listings;
  // An adapter of this type has the names of MLX's checkpoint.
  const mlxFull = typeof mlx === 'string' ? mlx : { ...mlx, config: { fine_tune_type: 'full' } };
  let base: string;
  beforeAll(async () => {
    base = await writeBase(name, newFolder());
  });

  for (const [form, listing] of Object.entries({ ...listings, mlxFull })) {
    if (typeof listing === 'string') continue;
    const why = REFUSED[`${name} ${form}`];
    if (why !== undefined) {
      test(`${form} is refused`, () => expect(writeMerged(base, listing)).rejects.toThrow(why));
      continue;
    }
    test(`${form} gives the recorded logits`, async () => {
      const folder = await (listing.config
        ? writeMerged(base, listing)
        : writeCheckpoint(name, listing));
      expect(await measureDifference(folder, listing)).toBeLessThan(toleranceOf(name));
    });
  }
});
