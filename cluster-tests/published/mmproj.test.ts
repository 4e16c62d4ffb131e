/**
 * Goal: the mmproj file and the MTP head are those of llama.cpp's own converter.
 * Method: the listings of its files, llama.cpp itself, and the sizes of published files.
 *
 * @module-tag long
 */

import { spawnSync } from 'node:child_process';
import { cp, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openSourceDirectory } from '../../daemon/adapters/disk/source/source-directory.ts';
import { imageProcessor } from '../../daemon/core/models/encoders/encoder-table.ts';
import { describeEncoders } from '../../daemon/core/models/families.ts';
import { planMmproj } from '../../daemon/core/plan/mmproj.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { readSafetensors, writeSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { provideProgram } from '../support/install/conda.ts';
import {
  connectQuantd,
  makeScratch,
  mustRunQuantd,
  parseEvents,
  runQuantd,
} from '../support/quantd.ts';
import { published } from './families.ts';
import { differences, type Listing, listGguf } from './listing.ts';
import { publishedEncoders, writeEncoderShapes } from './mmproj-shapes.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let daemon: Awaited<ReturnType<typeof connectQuantd>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
const shared = () => ({ data: at('data') });
beforeAll(async () => {
  scratch = await makeScratch('towers');
  daemon = await connectQuantd(at('data'));
});
afterAll(async () => {
  await daemon.close();
  await scratch.remove();
});

const BOTH = join(published, 'gemma4-e-vision-audio');
const OFFICIAL = join(BOTH, 'mmproj-official-F16.gguf');
const SOFTPLUS = 'a.blk.0.per_dim_scale.weight';

async function made(command: string, source: string, type: string): Promise<string> {
  const out = at(`${command}-${source.replace(/.*\//, '')}-${type}.gguf`);
  await mustRunQuantd([command, source, '--type', type, '--out', out], shared());
  return out;
}

async function expectListed(file: string, ...listing: string[]): Promise<void> {
  const official = JSON.parse(await readFile(join(published, ...listing), 'utf8')) as Listing;
  const ours = await listGguf(file);
  const found = differences(ours, official);
  expect(found.filter((line) => !line.startsWith(SOFTPLUS))).toEqual([]);
  expect(Object.keys(ours.keys)).toEqual(Object.keys(official.keys));
}

test.each(['dense', 'moe-vision', 'e-vision-audio', 'unified'])(
  'converting the encoders of gemma4-%s matches llama.cpp',
  async (kind) => {
    for (const type of ['F16', 'BF16']) {
      const file = await made('mmproj', join(published, `gemma4-${kind}`), type);
      await expectListed(file, `gemma4-${kind}`, `mmproj-official-${type}.json`);
    }
  },
);

test.each(['qwen3-vl', 'qwen35', 'qwen35-moe', 'qwen4-exp', 'qwen4-moe', 'qwen4-dense'])(
  'converting the vision encoder of %s matches llama.cpp',
  async (name) => {
    for (const type of ['F16', 'BF16']) {
      const file = await made('mmproj', join(published, name), type);
      await expectListed(file, name, `mmproj-official-${type}.json`);
    }
  },
);

const QWEN = join(published, 'qwen3-vl');

test('a Qwen release that was made with --mmproj none gets the file on request', async () => {
  const out = at('qwen', 'x-GGUF');
  const args = [
    'release',
    QWEN,
    '--type',
    'Q8_0',
    '--no-score',
    '--name',
    'x',
    '--out',
    at('qwen'),
  ];
  await mustRunQuantd([...args, '--mmproj', 'none'], shared());
  expect((await readdir(out)).join()).not.toContain('mmproj');
  await mustRunQuantd([...args, '--mmproj', 'F16'], shared());
  expect(await readFile(join(out, 'README.md'), 'utf8')).toContain(
    '--mmproj mmproj-x-F16.gguf --jinja --image',
  );
  await mustRunQuantd(['verify', out, '--source', QWEN], shared());
});

test.each<[string, object]>([
  ['spatial_merge_size', { spatial_merge_size: 1 }],
  ['temporal_patch_size', { temporal_patch_size: 1 }],
  ['deepstack_visual_indexes', { deepstack_visual_indexes: [3, 1] }],
  ['deepstack_merger_list', { deepstack_visual_indexes: [1] }],
  ['preprocessor_config.json', {}],
])("Qwen's encoder is refused because of %s", async (why, values) => {
  const source = await openSourceDirectory(QWEN, { hashFile: () => expect.fail() });
  const { checkpoint } = await openCheckpoint(source).finally(() => source.close());
  const vision = { ...(checkpoint.config['vision_config'] as object), ...values };
  const changed = { ...checkpoint, config: { ...checkpoint.config, vision_config: vision } };
  expect(() => describeEncoders(changed, 'x', { processor: imageProcessor() })).toThrow(why);
});

test('converting an MTP head matches llama.cpp', async () => {
  const file = await made('convert', join(published, 'gemma4-assistant'), 'BF16');
  await expectListed(file, 'gemma4-assistant', 'official-BF16.json');
});

async function softplusOf(file: string): Promise<Float32Array> {
  const { bytes = [] } = (await readGguf(file)).tensors.find(({ name }) => name === SOFTPLUS) ?? {};
  return new Float32Array(Uint8Array.from(bytes).buffer);
}

test('softplus matches the official file to within float32 precision', async () => {
  const ours = await softplusOf(await made('mmproj', BOTH, 'F16'));
  const theirs = await softplusOf(OFFICIAL);
  expect(ours).toHaveLength(16);
  for (const [index, value] of theirs.entries()) {
    expect(Math.abs((ours[index] ?? 0) / value - 1)).toBeLessThanOrEqual(2 ** -23);
  }
});

/** A copy of the checkpoint with both encoders. */
async function edited(
  name: string,
  edit: (tensors: ReturnType<typeof readSafetensors>['tensors']) => typeof tensors,
): Promise<string> {
  await cp(BOTH, at(name), { recursive: true });
  const weights = at(name, 'model.safetensors');
  await writeFile(
    weights,
    writeSafetensors(edit(readSafetensors(await readFile(weights)).tensors)),
  );
  return at(name);
}

test('softplus is accurate far from 0', async () => {
  const values = [-120, -80, -20, -3, -0.5, 0, 0.25, 1, 2, 5, 9, 15, 19.5, 20, 21, 256];
  const halves = Uint16Array.from(
    new Uint32Array(Float32Array.from(values).buffer),
    (x) => x >>> 16,
  );
  const bytes = Buffer.from(halves.buffer);
  const source = await edited('far', (tensors) =>
    tensors.map((tensor) =>
      tensor.name.endsWith('per_dim_scale') ? { ...tensor, bytes } : tensor,
    ),
  );
  const wanted = values.map((x) => (x > 20 ? x : Math.log1p(Math.fround(Math.exp(x)))));
  expect(await softplusOf(await made('mmproj', source, 'F32'))).toEqual(Float32Array.from(wanted));
});

test('encoders with a missing tensor are refused if requested, and otherwise skipped with a reason', async () => {
  const lost = 'layers.1.mlp.up_proj.input_min';
  const source = await edited('lost', (all) => all.filter(({ name }) => !name.endsWith(lost)));
  const args = ['plan', source, '--type', 'Q8_0', '--no-score'];
  const asked = await runQuantd([...args, '--mmproj', 'F16'], shared());
  expect(asked).toMatchObject({ code: 4, stderr: expect.stringContaining(lost) });
  const { stdout, stderr } = await mustRunQuantd(args, shared());
  expect(stdout + stderr).toMatch(/there will be no mmproj file: .*up_proj\.input_min/);
  expect(stdout).not.toContain('mmproj-');
});

test.each([
  ['a model without encoders', [join(published, 'qwen3')], 'has no vision or audio encoder'],
  ['an unsupported encoder type', [BOTH, '--type', 'Q4_K_M'], 'is not one of F16'],
])('%s is refused', async (_, args, why) => {
  const run = await runQuantd(['mmproj', ...args, '--out', at('no.gguf')], shared());
  expect(run).toMatchObject({ code: 4, stderr: expect.stringContaining(why) });
});

// Publishers' `general.*` keys differ by so much; the size of everything else is known to the byte.
const METADATA_BYTES_APART = 512;

test.each(publishedEncoders)('the encoders of $name have the published sizes', async (model) => {
  await writeEncoderShapes(at(model.name), model);
  const source = await openSourceDirectory(at(model.name), { hashFile: () => expect.fail() });
  const { checkpoint } = await openCheckpoint(source).finally(() => source.close());
  const encoders = describeEncoders(checkpoint, model.name, { processor: imageProcessor() });
  for (const [type, [whole, withoutMetadata]] of Object.entries(model.bytes)) {
    const { fileBytes, dataStart, tensors } = planMmproj(encoders, 'file', type).layout;
    const list = tensors.reduce(
      (sum, { name, shape }) => sum + 24 + name.length + 8 * shape.length,
      0,
    );
    if (withoutMetadata) expect(fileBytes - dataStart + list, type).toBe(withoutMetadata);
    expect(Math.abs(fileBytes - whole), type).toBeLessThan(METADATA_BYTES_APART);
  }
});

test.each(publishedEncoders.filter(({ name }) => name.includes('26B')))(
  'quantd plan includes the encoders of $name by default',
  async (model) => {
    await writeEncoderShapes(at(model.name), model);
    const args = ['plan', at(model.name), '--type', 'F16', '--no-score', '--json'];
    const plan = parseEvents(await runQuantd(args, shared())).find(({ type }) => type === 'plan');
    const bytes = expect.closeTo(1_193_058_528, -3);
    expect(plan).toMatchObject({ outputs: [{}, { file: `mmproj-${model.name}-F16.gguf`, bytes }] });
  },
);

describe.skipIf(whyNoOracle() !== undefined)('llama.cpp', () => {
  const oracle = openOracle();
  afterAll(() => oracle.close());

  test('refuses to load an mmproj file as a model, but quantizes it', async () => {
    const input = await made('mmproj', join(published, 'gemma4-dense'), 'F16');
    await expect(oracle.logits(input, [[2]])).rejects.toThrow();
    await oracle.quantize({ input, output: at('theirs.gguf'), ftype: 'Q8_0' });
    const ours = await listGguf(await made('mmproj', join(published, 'gemma4-dense'), 'Q8_0'));
    const types = ({ tensors }: Listing) => new Map(tensors.map(({ name, type }) => [name, type]));
    // It leaves the patches as it finds them; its converter writes them in F32.
    const theirs = types(await listGguf(at('theirs.gguf'))).set('v.patch_embd.weight', 'F32');
    expect(types(ours)).toEqual(theirs);
  });
});

const ANSWER_BYTES = 100;

const PICTURE = ['--image', join(BOTH, 'image.png')];

test.for([
  { name: 'a picture and a sound', source: BOTH, other: ['--audio', join(BOTH, 'sound.wav')] },
  { name: 'two pictures in Qwen3-VL', source: QWEN, other: ['--image', join(QWEN, 'image.png')] },
])(
  'llama-mtmd-cli gives the same answer for $name as with the official file',
  async ({ source, other }, { skip }) => {
    const program = provideProgram('llama.cpp=9222=cpu*', 'bin/llama-mtmd-cli') ?? skip();
    const model = await made('convert', source, 'F32');
    // The likeliest token of a random model is the one before it, whatever it has seen.
    const drawn = '--temp 1.5 --seed 1 --top-k 0 --top-p 1 --min-p 0 --ignore-eos -n 200 -t 1';
    const answers = (encoders: string): string[] =>
      [PICTURE, other].map((input) => {
        const args = ['-m', model, '--mmproj', encoders, '--jinja', ...input, '-p', 'What is it?'];
        const run = spawnSync(program, [...args, ...drawn.split(' ')]);
        expect(run.status, String(run.stderr)).toBe(0);
        // On a busy machine it ends before it has written its last tokens.
        expect(run.stdout.length).toBeGreaterThan(ANSWER_BYTES);
        return run.stdout.toString('latin1', 0, ANSWER_BYTES);
      });
    const official = answers(join(source, 'mmproj-official-F16.gguf'));
    expect(new Set(official).size).toBe(2);
    expect(answers(await made('mmproj', source, 'F16'))).toEqual(official);
  },
);
