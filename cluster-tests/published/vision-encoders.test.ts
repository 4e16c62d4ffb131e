/**
 * Goal: the mmproj files of Gemma 3, Mistral 3, Qwen2.5-VL, LFM2-VL, Muse Glimmer and Inkling 2 are right, and are made only on request.
 * Method: listings of llama.cpp's converter, a plain merge of adapters, and llama-mtmd-cli.
 *
 * @module-tag long
 */

import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { copyModel, published, readJsonFile, writeFiles } from '../adapters/fixtures.ts';
import { writeMerged } from '../adapters/plain-merge.ts';
import { PEFT, seededTensor, writeAdapter } from '../adapters/seeded.ts';
import { readSafetensors, rewriteSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { provideProgram } from '../support/install/conda.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { differences, listGguf } from './listing.ts';

const [GEMMA, MISTRAL, QWEN, LFM] = [
  'gemma3-vision',
  'mistral3-vision',
  'qwen25-vl-vision',
  'lfm2-vl',
];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let folders = 0;
beforeAll(async () => {
  scratch = await makeScratch('vision-encoders');
  return scratch.remove;
});

const newPath = (name: string): string => join(scratch.path, `${folders++}`, name);

async function convert(command: string, source: string, type = 'F16'): Promise<string> {
  const out = newPath(`${basename(source)}.gguf`);
  await mustRunQuantd([command, source, '--type', type, '--out', out]);
  return out;
}

const listEncoder = async (source: string, type?: string) =>
  listGguf(await convert('mmproj', source, type));

function withConfig(name: string, root: object, vision: object = {}): string {
  const folder = copyModel(name, newPath(name));
  const config = readJsonFile(folder, 'config.json');
  const changed = { ...config, ...root, vision_config: { ...config.vision_config, ...vision } };
  return writeFiles(folder, { 'config.json': changed });
}

/** Trains every linear layer of the encoder and its projector. */
function writeEncoderAdapter(base: string): string {
  const { tensors } = readSafetensors(readFileSync(join(base, 'model.safetensors')));
  const shapes: Record<string, number[]> = {};
  for (const { name, shape } of tensors) {
    const isLinear = shape.length === 2 && name.endsWith('.weight') && !name.includes('position');
    if (!isLinear || !/vision|visual|projector/.test(name)) continue;
    shapes[name.replace(/weight$/, 'lora_A.weight')] = shape.with(0, PEFT.r);
    shapes[name.replace(/weight$/, 'lora_B.weight')] = shape.with(1, PEFT.r);
  }
  return writeAdapter(newPath('adapter'), { ...PEFT, base_model_name_or_path: base }, shapes);
}

describe.each([GEMMA, MISTRAL, QWEN, LFM])('%s', (name) => {
  const base = join(published, name);

  test.each(['F16', 'BF16', 'Q8_0'])('matches the listing in %s', async (type) => {
    const listing = readJsonFile(
      base,
      `mmproj-${name === MISTRAL ? 'expected' : 'official'}-${type}.json`,
    );
    const ours = await listEncoder(base, type);
    expect(differences(ours, listing)).toEqual([]);
    expect(Object.keys(ours.keys)).toEqual(Object.keys(listing.keys));
  });

  test('merges an adapter that has trained the encoder', async () => {
    const adapter = writeEncoderAdapter(base);
    const { tensors } = await listEncoder(adapter);
    const merged = await listEncoder(writeMerged(adapter, base, newPath('merged')));
    expect(tensors).toEqual(merged.tensors);
    expect(tensors).not.toEqual((await listEncoder(base)).tensors);
  });

  test('lets llama.cpp encode an image', async ({ skip }) => {
    const program = provideProgram('llama.cpp=9222=cpu*', 'bin/llama-mtmd-cli') ?? skip();
    // llama.cpp cannot run a Gemma whose only layer has a sliding window.
    const text = name === GEMMA ? join(published, 'gemma3') : base;
    const files = ['-m', await convert('convert', text), '--mmproj', await convert('mmproj', base)];
    const prompt = ['--image', join(published, 'qwen3-vl', 'image.png'), '-p', 'What is it?'];
    const options = ['--jinja', '--no-warmup', '-n', '1', '-t', '1'];
    const { status, stderr } = spawnSync(program, [...files, ...prompt, ...options]);
    expect(status, String(stderr)).toBe(0);
  });
});

describe('encoders that our llama.cpp cannot load', () => {
  const [GLIMMER, INKLING] = ['muse-glimmer-15', 'inkling2'];
  const readListing = (name: string, type: string) =>
    readJsonFile(join(published, name), `mmproj-official-${type}.json`);

  test.each([GLIMMER, 'muse-glimmer-vision', INKLING])('%s matches its listings', async (name) => {
    for (const type of ['F16', 'BF16', 'Q8_0']) {
      const [ours, listing] = [
        await listEncoder(join(published, name), type),
        readListing(name, type),
      ];
      expect(differences(ours, listing), type).toEqual([]);
      expect(Object.keys(ours.keys)).toEqual(Object.keys(listing.keys));
    }
  });

  test('Inkling 2 may have the config that transformers 5 saves', async () => {
    const config = readJsonFile(join(published, INKLING), 'config-5.json');
    const folder = writeFiles(copyModel(INKLING, newPath(INKLING)), { 'config.json': config });
    expect(differences(await listEncoder(folder), readListing(INKLING, 'F16'))).toEqual([]);
  });

  test.each<[string, string, object]>([
    [GLIMMER, 'video_compression_ratio', { video_compression_ratio: 1 }],
    [GLIMMER, 'video_compression_ratio', { use_ij_pos_encoding: false }],
    [GLIMMER, 'layer_types', { layer_types: ['full_attention', 'full_attention'] }],
    [INKLING, 'num_channels', { num_channels: 1 }],
    [INKLING, 'hidden_act', { hidden_act: 'silu' }],
    [INKLING, 'rope_type', { rope_parameters: { rope_type: 'default' } }],
    [INKLING, 'rope_theta', { rope_parameters: { rope_type: 'axial', rope_theta: 100 } }],
  ])('%s is refused because of %s', async (name, key, vision) => {
    const run = await runQuantd([
      'mmproj',
      withConfig(name, {}, vision),
      '--out',
      newPath('no.gguf'),
    ]);
    expect(run.stderr).toMatch(new RegExp(`QD-2307.*${key}`, 's'));
  });
});

test('a release gets an mmproj file by default', async () => {
  const [source, out] = [join(published, MISTRAL), newPath('out')];
  const release = join(out, 'x-GGUF');
  const args = ['release', source, '--type', 'Q8_0', '--no-score', '--name', 'x', '--out', out];
  await mustRunQuantd(args);
  expect(readdirSync(release)).toContain('mmproj-x-F16.gguf');
  await mustRunQuantd(['verify', release, '--source', source]);
});

test('accepts the names of transformers 5, and drops the pooling head', async () => {
  const folder = copyModel(GEMMA, newPath(GEMMA));
  const weights = join(folder, 'model.safetensors');
  const resaved = rewriteSafetensors(readFileSync(weights), (tensors) => [
    ...tensors.map((tensor) => ({ ...tensor, name: tensor.name.replace('.vision_model', '') })),
    seededTensor('vision_tower.head.probe', [1, 1, 32]),
  ]);
  writeFileSync(weights, resaved);
  const listing = readJsonFile(folder, 'mmproj-official-F16.json');
  expect(differences(await listEncoder(folder), listing)).toEqual([]);
});

test.each([
  [GEMMA, { mm_tokens_per_image: 16 }, 'clip.vision.projector.scale_factor'],
  [LFM, { vision_feature_layer: -2 }, 'clip.vision.block_count'],
])('%s with %o sets %s', async (name, root, key) => {
  const { keys } = await listEncoder(withConfig(name, root));
  expect(keys[key]).toMatchObject({ value: 2 });
});

test.each([
  [GEMMA, 'hidden_act', 'relu'],
  [MISTRAL, 'hidden_act', 'relu'],
  [MISTRAL, 'num_attention_heads', 3],
  [QWEN, 'window_size', 56],
  [QWEN, 'fullatt_block_indexes', [1, 2]],
  [QWEN, 'fullatt_block_indexes', [1]],
])('refuses %s with %s = %o', async (name, key, value) => {
  const source = withConfig(name, {}, { [key]: value });
  const run = await runQuantd(['mmproj', source, '--out', newPath('refused.gguf')]);
  expect(run).toMatchObject({ code: 4, stderr: expect.stringContaining(key) });
});
