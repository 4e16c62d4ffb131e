/**
 * Goal: both forms of Qwen4 are converted and run as their publisher does.
 * Method: listings and files of llama.cpp's converter, and the logits of transformers.
 *
 * @module-tag long
 */

import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { readJsonFile, writeFiles } from '../adapters/fixtures.ts';
import { PEFT, writeAdapter } from '../adapters/seeded.ts';
import { openKernels, openNative } from '../forward/native-model.ts';
import { observeNative } from '../forward/native-run.ts';
import { readFiles } from '../gpu-faults/commands.ts';
import { openPublished } from '../published/edited.ts';
import { promptsOf, published } from '../published/families.ts';
import { differences, listGguf } from '../published/listing.ts';
import { scoresOf } from '../score/llama-score.ts';
import { endDaemons } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import {
  imatrixArgs,
  matrixDigest,
  startCoordinator,
  startWorkers,
} from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { sampleCases, soakTest } from '../support/soak.ts';
import { openEightBits } from './eight-bits.ts';

const [MOE, DENSE] = ['qwen4-moe', 'qwen4-dense'];
const BEST = [
  '--best',
  '--type',
  'Q4_K_M',
  '--ctx',
  '16',
  '--score-chunks=1',
  '--name',
  'm',
  '--json',
];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let paths = 0;
const newPath = (suffix = ''): string => join(scratch.path, `${paths++}${suffix}`);
const officialOf = (name: string): string => join(published, name, 'official-BF16.gguf');
beforeAll(async () => {
  scratch = await makeScratch('qwen4');
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

async function convert(source: string, ...more: string[]): Promise<string> {
  const out = newPath('.gguf');
  await mustRunQuantd(['convert', source, '--type', 'BF16', '--out', out, ...more]);
  return out;
}

const listTensors = async (source: string) => (await listGguf(await convert(source))).tensors;

async function measure(source: string): Promise<string> {
  const out = `matrix-${paths++}`;
  const measuring = { source, chunks: 2, ctx: 24, more: ['--ppl'] };
  await mustRunQuantd(imatrixArgs(scratch.path, out, measuring));
  return matrixDigest(scratch.path, out);
}

describe.each([MOE, DENSE])('%s', (name) => {
  const source = join(published, name);

  test.each(['config.json', 'config-5.json'])(
    "with %s matches the converter's listing",
    async (config) => {
      const folder = await (await openPublished(name)).write(newPath());
      copyFileSync(join(source, config), join(folder, 'config.json'));
      const official = readJsonFile(source, 'official-apart.json');
      expect(differences(await listGguf(await convert(folder)), official)).toEqual([]);
    },
  );

  test('gives the golden logits', async () => {
    const kernels = openKernels();
    onTestFinished(() => kernels.close());
    const model = await openNative(kernels, source);
    const prompts = await promptsOf({ name });
    expect(prompts).toHaveLength(6);
    for (const { text, ids, logits } of prompts) {
      const { head } = await observeNative(model, [Int32Array.from(ids)]);
      const ours = head.logits.subarray(-logits.length);
      const distances = logits.map((logit, token) => Math.abs(logit - (ours[token] ?? Infinity)));
      expect(Math.max(...distances), text).toBeLessThan(1e-4);
    }
  });

  test("predicts the same from the converter's GGUF, whose tensors are joined", async () => {
    const text = ['--chunks', '2', '--ctx', '32', '--json'];
    const run = await mustRunQuantd(['score', source, officialOf(name), ...text]);
    const [score] = scoresOf(parseEvents(run));
    expect(score?.all.kld.value).toBeLessThan(1e-4);
    expect(score?.differences ?? []).toEqual([]);
  });

  test('is refused by tune', async () => {
    const run = await runQuantd(['tune', source, officialOf(name), '--out', newPath('.gguf')]);
    expect(run.stderr).toMatch(/qwen4exp/);
  });
});

test.each(sampleCases([MOE, DENSE], [DENSE]))(
  "--best works on the converter's GGUF of %s",
  async (name) => {
    const out = newPath();
    const run = await mustRunQuantd([
      'quantize',
      officialOf(name),
      ...BEST,
      '--chunks',
      '2',
      '--out',
      out,
    ]);
    expect(run.stdout).toContain('build 12969');
    const { keys, tensors } = await listGguf(join(out, 'm-Q4_K_M_MIXR.gguf'));
    expect(keys['tokenizer.ggml.pre']?.value).toBe('qwen4');
    expect(tensors.map((tensor) => tensor.name)).toContain('blk.0.hc_attn_down_inject.weight');
  },
);

test('the classes for text alone have a flat config', async () => {
  for (const name of [MOE, DENSE]) {
    const model = await openPublished(name);
    const { keys } = await model.describe();
    model.edit('config.json', ({ text_config: text, architectures: [named], image_token_id }) => {
      return {
        ...text,
        image_token_id,
        architectures: [named.replace('ConditionalGeneration', 'CausalLM')],
      };
    });
    for (const [tensor, stored] of [...model.tensors]) {
      model.tensors.delete(tensor);
      if (!tensor.includes('visual'))
        model.tensors.set(tensor.replace('language_model.', ''), stored);
    }
    expect((await model.describe()).keys).toEqual(keys);
  }
});

test('with experts but no table, a GGUF has no trace of n-grams, and runs like its checkpoint', async () => {
  const model = await openPublished(MOE);
  for (const name of model.tensors.keys()) if (name.includes('.ple.')) model.tensors.delete(name);
  for (const layers of [[], null, undefined]) {
    model.edit(
      'config.json',
      (config) => void Object.assign(config['text_config'], { ple_layer_ids: layers }),
    );
    const { keys, model: described } = await model.describe();
    const names = [...keys.keys(), ...described.tensors.map(({ name }) => name)];
    expect(names.filter((name) => /\bple[._]|per_layer/.test(name))).toEqual([]);
  }
  const source = await model.write(newPath());
  expect(await measure(await convert(source))).toBe(await measure(source));
});

test('the dense form ignores ple_layer_ids, and may tie its head', async () => {
  const model = await openPublished(DENSE);
  model.tensors.delete('lm_head.weight');
  const changes = { ple_layer_ids: [2], tie_word_embeddings: true };
  model.edit('config.json', (config) => void Object.assign(config['text_config'], changes));
  const source = await model.write(newPath());
  const gguf = await convert(source);
  expect((await listGguf(gguf)).tensors.map(({ name }) => name)).not.toContain('output.weight');
  expect(await measure(gguf)).toBe(await measure(source));
});

test('n-grams end at the last token of a list', async () => {
  const model = await openPublished(MOE);
  model.edit(
    'config.json',
    (config) => void Object.assign(config['text_config'], { eos_token_id: [328, 326] }),
  );
  expect((await model.describe()).keys.get('qwen4exp.ple.eos_token_id')).toBe(326);
});

test('heads whose rows overlap are refused', async () => {
  const model = await openPublished(MOE);
  for (const [name, stored] of model.tensors) {
    if (name.endsWith('heads_offsets'))
      model.tensors.set(name, { ...stored, bytes: new Uint8Array(stored.bytes.length) });
  }
  await expect(model.describe()).rejects.toThrow(/QD-2307.*overlap/s);
});

test('--no-mtp drops the MTP layer of a checkpoint and of a GGUF', async () => {
  for (const source of [join(published, DENSE), officialOf(DENSE)]) {
    const out = newPath('.gguf');
    await mustRunQuantd(['quantize', source, '--type', 'Q8_0', '--no-mtp', '--out', out]);
    const { keys, tensors } = await listGguf(out);
    expect(keys['qwen4exp.attention.compress_ratios']?.value).toEqual([0, 0, 4]);
    expect(tensors.filter(({ name }) => name.startsWith('blk.3.'))).toEqual([]);
  }
});

function writeAttentionAdapter(base: string): string {
  const module = 'base_model.model.model.language_model.layers.3.self_attn.o_proj';
  const shapes = {
    [`${module}.lora_A.weight`]: [PEFT.r, 128],
    [`${module}.lora_B.weight`]: [64, PEFT.r],
  };
  return writeAdapter(newPath(), { ...PEFT, base_model_name_or_path: base }, shapes);
}

test('a table in FP8 gives the tensors and the imatrix of its BF16 copy, also below an adapter', async () => {
  const { eight, wide } = await openEightBits();
  const [ofEight, ofWide] = [await eight.write(newPath()), await wide.write(newPath())];
  const byName = async (source: string) =>
    new Map((await listTensors(source)).map(({ name, sha256 }) => [name, sha256]));
  expect(await byName(ofEight)).toEqual(await byName(ofWide));
  expect(await measure(ofEight)).toBe(await measure(ofWide));
  expect(await measure(writeAttentionAdapter(ofEight))).toBe(
    await measure(writeAttentionAdapter(ofWide)),
  );
});

test("an adapter gets the tokenizer of its base model's folder, but keeps its own template", async () => {
  const adapter = writeAttentionAdapter(join(published, MOE));
  const official = readJsonFile(join(published, MOE), 'official-apart.json');
  const template = `{# tuned #}${official.keys['tokenizer.chat_template'].value}`;
  writeFiles(adapter, { 'chat_template.jinja': template });
  const { keys } = await listGguf(await convert(adapter));
  expect(keys['tokenizer.chat_template']?.value).toBe(template);
  expect(keys['tokenizer.ggml.merges']).toEqual(official.keys['tokenizer.ggml.merges']);
});

soakTest(
  '--best gives the same files on a cluster',
  async () => {
    const coordinator = await startCoordinator(scratch.path);
    await startWorkers(scratch.path, coordinator, [{ name: 'a' }, { name: 'b' }]);
    const eight = await (await openEightBits()).eight.write(newPath());
    for (const source of [
      ...[MOE, DENSE].flatMap((name) => [join(published, name), officialOf(name)]),
      eight,
    ]) {
      const [alone, together] = [newPath(), newPath()];
      const args = ['quantize', source, ...BEST, '--chunks', '34'];
      await mustRunQuantd([...args, '--out', alone]);
      await startRun([...args, '--out', together], coordinator.data).done;
      expect(Object.keys(readFiles(alone))).toContain('m-Q4_K_M_MIXR.gguf');
      expect(readFiles(together), source).toEqual(readFiles(alone));
    }
  },
  900_000,
);
