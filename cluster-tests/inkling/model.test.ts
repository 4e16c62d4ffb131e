/**
 * Goal: Inkling 2 is converted and run as its publisher does.
 * Method: the listing of the official GGUF and the logits of transformers, since our llama.cpp cannot load it.
 *
 * @module-tag long
 */

import { writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { openTextTokenizer } from '../../daemon/adapters/text/text-tokenizer.ts';
import { cacheBytes } from '../../daemon/core/advice/memory.ts';
import { vocabularyOf } from '../../daemon/core/calibration/vocabulary.ts';
import { writeFiles } from '../adapters/fixtures.ts';
import { writeMerged } from '../adapters/plain-merge.ts';
import { openKernels, openNative } from '../forward/native-model.ts';
import { observeNative } from '../forward/native-run.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { openPublished, type Values } from '../published/edited.ts';
import { promptsOf, published } from '../published/families.ts';
import { differences, type Listing, listGguf } from '../published/listing.ts';
import { scoresOf } from '../score/llama-score.ts';
import { writeSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';
import { imatrixArgs, matrixDigest } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const NAME = 'inkling2';
const SOURCE = join(published, NAME);
const TEXT = { chunks: 2, ctx: 40 };
const LONG = { tags: 'long' };

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (name: string): string => join(scratch.path, name);
beforeAll(async () => {
  scratch = await makeScratch('inkling');
  await quantize(SOURCE, 'BF16', 'BF16');
});
afterAll(() => scratch.remove());

async function quantize(source: string, type: string, out: string, ...more: string[]) {
  await mustRunQuantd(['quantize', source, '--type', type, '--out', at(`${out}.gguf`), ...more]);
  return at(`${out}.gguf`);
}

async function measure(source: string, out: string): Promise<string> {
  await mustRunQuantd(imatrixArgs(scratch.path, out, { ...TEXT, source, more: ['--ppl'] }));
  return matrixDigest(scratch.path, out);
}

test('keys and tensors match the official GGUF', async () => {
  const official: Listing = JSON.parse(await readFile(join(SOURCE, 'official.json'), 'utf8'));
  const template = await readFile(join(SOURCE, 'chat_template.jinja'), 'utf8');
  const keys = {
    ...official.keys,
    // The official file says NVFP4, although it has no such tensor.
    'general.file_type': { type: 'u32', value: 32 },
    // The listing was made with a template that lacked the end of a turn.
    'tokenizer.chat_template': { type: 'str', value: template },
  };
  expect(differences(await listGguf(at('BF16.gguf')), { ...official, keys })).toEqual([]);
});

test('token ids and logits match transformers', async () => {
  const kernels = openKernels();
  onTestFinished(() => kernels.close());
  const model = await openNative(kernels, SOURCE);
  const { model: described } = await (await openPublished(NAME)).describe();
  const tokenizer = openTextTokenizer(vocabularyOf(described), { parseSpecial: true });
  const prompts = await promptsOf({ name: NAME });
  // Beyond the window, the table of distances and the floor of the log scale.
  expect(Math.max(...prompts.map(({ ids }) => ids.length))).toBeGreaterThan(32);
  for (const { text, ids, logits } of prompts) {
    expect([...(await tokenizer.encode(text))], text).toEqual(ids);
    const { head } = await observeNative(model, [Int32Array.from(ids)]);
    expect(head.logits).toHaveLength(ids.length * logits.length);
    const ours = head.logits.subarray(-logits.length);
    const distances = logits.map((logit, token) => Math.abs(logit - (ours[token] ?? Infinity)));
    expect(Math.max(...distances), text).toBeLessThan(1e-4);
  }
});

test(
  'all visits to a looped layer share one imatrix entry, from a checkpoint or its GGUF',
  LONG,
  async () => {
    expect(await measure(at('BF16.gguf'), 'of GGUF')).toBe(await measure(SOURCE, 'matrix'));
    const { tensors } = await readGguf(at('matrix.gguf'));
    const rowsPerToken = new Map(
      tensors
        .filter(({ name }) => name.endsWith('.counts'))
        .map(({ name, bytes }) => {
          const counts = new Float32Array(Uint8Array.from(bytes).buffer);
          const rows = counts.reduce((sum, count) => sum + count);
          return [name.replace('.weight.counts', ''), rows / (TEXT.chunks * TEXT.ctx)];
        }),
    );
    const inLayer = (layer: number): object =>
      Object.fromEntries(
        [...rowsPerToken].flatMap(([name, rows]) =>
          name.startsWith(`blk.${layer}.`) ? [[name.split('.')[2], rows]] : [],
        ),
      );
    const each = (names: readonly string[], rows: number) =>
      Object.fromEntries(names.map((name) => [name, rows]));
    const usual = (visits: number) => ({
      ...each(
        ['q', 'k', 'v', 'rel', 'gate', 'sink_proj', 'output'].map((name) => `attn_${name}`),
        visits,
      ),
      ffn_gate_inp: visits,
      ...each(['ffn_gate_up_exps', 'ffn_down_exps'], 3 * visits),
    });
    const ofFull = ['attn_k_conv_proj', 'attn_v_conv_proj'];
    const controllers = ['q', 'k', 'v', 'ffn'].flatMap((input) =>
      ['down', 'forget', 'gain'].map((part) => `loop_${input}_ctrl_${part}`),
    );
    expect(inLayer(0)).toEqual(usual(1));
    expect(inLayer(2)).toEqual({ ...usual(3), ...each(controllers, 2) });
    expect(inLayer(5)).toEqual({ ...usual(3), ...each(ofFull, 3), ...each(controllers, 2) });
    expect(inLayer(7)).toEqual({ ...usual(1), ...each(ofFull, 1) });
  },
);

test(
  'depth-based type rules count visits for experts, and layers for attention values',
  LONG,
  async () => {
    const { tensors } = await listGguf(await quantize(SOURCE, 'Q4_K_M', 'Q4_K_M'));
    // Q6_K falls back to Q8_0 in these short rows.
    const raised = (name: string): number[] =>
      tensors
        .filter((tensor) => tensor.name.includes(name) && tensor.type === 'Q8_0')
        .map((tensor) => Number(tensor.name.split('.')[1]))
        .sort();
    expect(raised('.ffn_down_exps.')).toEqual([0, 1, 4, 7]);
    expect(raised('.attn_v.')).toEqual([0, 3, 6, 7]);
    const inF32 = (all: Listing['tensors']) => all.filter(({ type }) => type === 'F32');
    expect(inF32(tensors)).toEqual(inF32((await listGguf(at('BF16.gguf'))).tensors));
    const ofGguf = await listGguf(await quantize(at('BF16.gguf'), 'Q4_K_M', 'requantized'));
    expect(ofGguf.tensors).toEqual(tensors);
  },
);

test('divergence is 0 for the lossless file, and grows with fewer bits', LONG, async () => {
  const files = [
    at('BF16.gguf'),
    await quantize(SOURCE, 'Q8_0', '8'),
    await quantize(SOURCE, 'Q4_0', '4'),
  ];
  const run = await mustRunQuantd(['score', SOURCE, ...files, '--chunks=4', '--ctx=64', '--json']);
  const klds = new Map(
    scoresOf(parseEvents(run)).map(({ file, all }) => [basename(file), all.kld.value]),
  );
  const [lossless, eight = 0, four] = files.map((file) => klds.get(basename(file)));
  expect(lossless).toBeLessThan(1e-9);
  expect(eight).toBeGreaterThan(1e-6);
  expect(four).toBeGreaterThan(4 * eight);
});

test('channel scaling preserves the logits, including in looped layers', LONG, async () => {
  const recipe = 'recipe = 6\n[[output]]\nname = "scaled"\nftype = "F32"\nscale = true\n';
  writeFileSync(at('recipe.toml'), recipe);
  const text = ['--chunks=2', '--ctx=64'];
  const outputs = ['--recipe', at('recipe.toml'), '--name', 'm', '--out', at('scaling')];
  await mustRunQuantd(['quantize', SOURCE, '--calibration', 'default', ...text, ...outputs]);
  const scaled = at('scaling/m-scaled.gguf');
  const normOf = async (file: string) =>
    (await listGguf(file)).tensors.find(({ name }) => name === 'blk.3.ffn_norm.weight');
  expect(await normOf(scaled)).not.toEqual(await normOf(at('BF16.gguf')));
  const run = await mustRunQuantd(['score', SOURCE, scaled, ...text, '--json']);
  // Scaled weights round differently in I16, which is all that may show.
  const [score] = scoresOf(parseEvents(run));
  expect(score?.all.kldMedian.value).toBeLessThan(1e-4);
  expect(score?.all.kld.value).toBeLessThan(1e-3);
});

test('each visit to a looped layer has its own KV cache', async () => {
  const { model } = await (await openPublished(NAME)).describe();
  // Layers 2 to 5 run three times; 1, 5 and 7 are full. A window takes 768 positions.
  const positions = 5 * 2048 + 11 * 768;
  expect(cacheBytes(model, 2048)).toBe(positions * 2 * (64 + 64) * 2);
});

function writeAdapter(
  folder: string,
  factors: Readonly<Record<string, readonly number[]>>,
): string {
  const tensors = Object.entries(factors).map(([name, shape]) => {
    const length = shape.reduce((product, size) => product * size);
    const bytes = encodeWeights(
      Float32Array.from({ length }, (_, i) => Math.sin(i) / 8),
      'F32',
    );
    return { name: `base_model.model.model.llm.layers.${name}.weight`, dtype: 'F32', shape, bytes };
  });
  const config = { peft_type: 'LORA', r: 2, lora_alpha: 4, layers_to_transform: [3] };
  writeFiles(at(folder), { 'adapter_config.json': { ...config, base_model_name_or_path: SOURCE } });
  writeFileSync(at(`${folder}/adapter_model.safetensors`), writeSafetensors(tensors));
  return at(folder);
}

test('an adapter is merged into a looped layer, but not into packed experts', LONG, async () => {
  const adapter = writeAdapter('dense', {
    '3.attn.wq_du.lora_A': [2, 64],
    '3.attn.wq_du.lora_B': [256, 2],
  });
  const tensorsOf = async (source: string, out: string) =>
    (await listGguf(await quantize(source, 'BF16', out, '--mmproj', 'none'))).tensors;
  const merged = await tensorsOf(adapter, 'adapter');
  expect(merged).toEqual(await tensorsOf(writeMerged(adapter, SOURCE, at('merged')), 'merged'));
  expect(merged).not.toEqual((await listGguf(at('BF16.gguf'))).tensors);
  const ofExperts = writeAdapter('experts', {
    '3.mlp.experts.lora_A': [12, 32],
    '3.mlp.experts.lora_B': [64, 12],
  });
  const { stderr } = await runQuantd([
    'quantize',
    ofExperts,
    '--type',
    'BF16',
    '--out',
    at('no.gguf'),
  ]);
  expect(stderr).toContain('the base model stores it in another layout');
});

test.each<[string, Values, string]>([
  ['q_bias', { q_bias: true }, 'QD-2307'],
  ['o_bias', { o_bias: true }, 'QD-2307'],
  ['n_shared_experts', { n_shared_experts: 1 }, 'QD-2307'],
  ['use_gate_bias', { use_gate_bias: false }, 'QD-2307'],
  ['use_value_norm_no_gamma', { use_value_norm_no_gamma: false }, 'QD-2307'],
  ['attn_res_normalize_values', { attn_res_normalize_values: false }, 'QD-2307'],
  ['is_varloop', { loop_config: { is_varloop: true } }, 'QD-2307'],
  ['loop_config', { loop_config: { core_end: 5 } }, 'QD-2307'],
  ['num_passes', { loop_config: { num_passes: 1e6 } }, 'QD-2206'],
  ['unpadded_vocab_size', { unpadded_vocab_size: 385 }, 'QD-2206'],
])('refuses an unsupported %s', async (key, change, code) => {
  const model = await openPublished(NAME);
  model.edit('config.json', ({ text_config: text }) => {
    Object.assign(text, change, { loop_config: { ...text.loop_config, ...change['loop_config'] } });
  });
  await expect(model.describe()).rejects.toMatchObject({
    kind: { code },
    detail: { key: expect.stringContaining(key) },
  });
});

test('refuses experts that lack a part of their scale', async () => {
  const model = await openPublished(NAME);
  model.tensors.delete('model.llm.layers.0.mlp.experts.w2_weight_outer_scale_denominator');
  await expect(model.describe()).rejects.toMatchObject({ kind: { code: 'QD-2226' } });
});
