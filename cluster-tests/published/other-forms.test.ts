/**
 * Goal: GGUFs and matrices of other programs are used if they hold the same weights, wherever they lie, and
 * are otherwise refused for what they are.
 * Method: F32 conversions of the fixtures are rewritten here, and given to one daemon.
 *
 * @module-tag long
 */

import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { blockTypeById } from '../../daemon/core/gguf/block-types.ts';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import { factorSpan } from '../../daemon/core/tune/tuned-model.ts';
import { relativeRms } from '../forward/compare.ts';
import { type GgufTensor, readGguf } from '../oracle/gguf-file.ts';
import { scoresOf } from '../score/llama-score.ts';
import { openModel } from '../score/open-model.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { memoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { openStack } from '../tune/open-stack.ts';
import { published } from './families.ts';

type Tensor = Omit<GgufTensor, 'offset'>;
type Change = (tensors: readonly Tensor[]) => readonly Tensor[];

const SHORT = ['--chunks=2', '--ctx=32'];
let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (name: string): string => join(scratch.path, name);
const quantd = (...args: string[]) => mustRunQuantd(args, { data: at('data') });
const refusal = async (...args: string[]) => (await runQuantd(args, { data: at('data') })).stderr;

beforeAll(async () => {
  scratch = await makeScratch('other-forms');
});
afterAll(() => scratch.remove());

async function converted(family: string): Promise<string> {
  const out = at(`${family}.gguf`);
  await quantd('convert', join(published, family), '--type=F32', '--out', out);
  return out;
}

async function rewritten(from: string, name: string, ...changes: Change[]): Promise<string> {
  const before: readonly Tensor[] = (await readGguf(from)).tensors;
  const tensors = changes.reduce((all, change) => change(all), before);
  const layout = layoutGguf({
    metadata: (await openModel(from)).model.general,
    tensors: tensors.map((tensor) => ({ ...tensor, type: blockTypeById(tensor.type) ?? 'F32' })),
  });
  const file = Buffer.alloc(layout.fileBytes);
  file.set(layout.header);
  for (const [index, { offset }] of layout.tensors.entries())
    tensors[index]?.bytes.copy(file, offset);
  await writeFile(at(name), file);
  return at(name);
}

function cut(bytes: Buffer, pieces: number): Buffer[] {
  const size = bytes.length / pieces;
  return Array.from({ length: pieces }, (_, n) => bytes.subarray(n * size, (n + 1) * size));
}

const fuse =
  (fused: string, first: string, ...others: string[]): Change =>
  (tensors) =>
    tensors.flatMap((tensor) => {
      const [, , stem = ''] = tensor.name.split('.');
      if (stem !== first) return others.includes(stem) ? [] : [tensor];
      const parts = [first, ...others].flatMap((part) =>
        tensors.filter(({ name }) => name === tensor.name.replace(first, part)),
      );
      const [axis, experts = 1] = [Math.min(1, tensor.shape.length - 1), tensor.shape[2]];
      const rows = parts.reduce((sum, { shape }) => sum + Number(shape[axis]), 0);
      const bytes = cut(tensor.bytes, experts).flatMap((_, expert) =>
        parts.flatMap((part) => cut(part.bytes, experts)[expert] ?? []),
      );
      const name = tensor.name.replace(first, fused);
      return [
        { ...tensor, name, shape: tensor.shape.with(axis, rows), bytes: Buffer.concat(bytes) },
      ];
    });

const splitExperts: Change = (tensors) =>
  tensors.flatMap((tensor) => {
    const [columns = 0, rows = 0, experts = 0] = tensor.shape;
    if (!tensor.name.includes('gate_up_exps')) return [tensor];
    return ['gate', 'up'].map((part, half) => ({
      ...tensor,
      name: tensor.name.replace('gate_up', part),
      shape: [columns, rows / 2, experts],
      bytes: Buffer.concat(cut(tensor.bytes, 2 * experts).filter((_, n) => n % 2 === half)),
    }));
  });

/** Half the weights and a factor of 2, as files converted from NVFP4 have their factors. */
const scale =
  (pattern: RegExp): Change =>
  (tensors) =>
    tensors.flatMap((tensor) => {
      if (!pattern.test(tensor.name)) return [tensor];
      const halves = new Float32Array(Uint8Array.from(tensor.bytes).buffer).map((x) => x / 2);
      const factors = new Float32Array(tensor.shape[2] ?? 1).fill(2);
      const beside = ['scale', 'input_scale'].map((suffix) => ({
        ...tensor,
        name: tensor.name.replace('weight', suffix),
        shape: [factors.length],
        bytes: Buffer.from(factors.buffer),
      }));
      return [{ ...tensor, bytes: Buffer.from(halves.buffer) }, ...beside];
    });

/** Qwen3-Next's first form: q, k, v and z of each of its two key heads in turn. */
const joinLinearInputs: Change = (tensors) =>
  tensors.flatMap((tensor) => {
    if (tensor.name.includes('attn_gate')) return [];
    const gate = tensors.find(({ name }) => name === tensor.name.replace('attn_qkv', 'attn_gate'));
    if (gate === undefined || gate === tensor) return [tensor];
    const start = tensor.bytes.length - gate.bytes.length;
    const parts = [
      ...cut(tensor.bytes.subarray(0, start), 2),
      tensor.bytes.subarray(start),
      gate.bytes,
    ];
    const bytes = Buffer.concat(
      [0, 1].flatMap((head) => parts.flatMap((part) => cut(part, 2)[head] ?? [])),
    );
    const shape = tensor.shape.with(1, Number(tensor.shape[1]) + Number(gate.shape[1]));
    return [{ ...tensor, name: tensor.name.replace('attn_qkv', 'ssm_in'), shape, bytes }];
  });

const qkv = fuse('attn_qkv', 'attn_q', 'attn_k', 'attn_v');
const gateUp = (end = ''): Change => fuse(`ffn_gate_up${end}`, `ffn_gate${end}`, `ffn_up${end}`);
const linear = [
  fuse('attn_qkv_gate', 'attn_qkv', 'attn_gate'),
  fuse('ssm_beta_alpha', 'ssm_beta', 'ssm_alpha'),
];

test.each<[string, Change[]]>([
  ['qwen2', [qkv, gateUp(), scale(/(qkv|down)\.weight/)]],
  ['qwen35-moe', [...linear, qkv, gateUp('_exps'), gateUp('_shexp'), scale(/_exps\.weight/)]],
  ['qwen3-moe', [scale(/(gate|down)_exps\.weight/)]],
  ['qwen3-next', [joinLinearInputs]],
  ['nemotron35', [scale(/^output\.|_exps\.weight/)]],
  ['gemma4-moe-vision', [splitExperts, gateUp(), scale(/attn_q\./)]],
])('%s in an alternative tensor layout scores zero divergence', async (family, changes) => {
  const plain = await converted(family);
  const other = await rewritten(plain, `other-${family}.gguf`, ...changes);
  const events = parseEvents(await quantd('score', plain, other, ...SHORT, '--json'));
  expect(scoresOf(events).map(({ all }) => all.kld.value)).toEqual([0]);
});

test("Qwen3-Next's original tensor layout gives the same gradient as the current one", async () => {
  const gradientOf = async (file: string): Promise<Float32Array> => {
    const { model, body, activations, inputs, signal, close } = await openStack(file, {
      positions: 52,
    });
    onTestFinished(close);
    const factors = new Float32Array(factorSpan(model, body).end).fill(1);
    const passed = await body.forward({ factors, activations, inputs, signal });
    return (await passed.backward(passed.activations.slice())).activations;
  };
  const apart = await converted('qwen3-next');
  const joined = await rewritten(apart, 'joined.gguf', joinLinearInputs);
  const expected = await gradientOf(apart);
  expect(expected.some((value) => value !== 0)).toBe(true);
  expect(relativeRms(await gradientOf(joined), expected)).toBeLessThan(1e-4);
});

test("Muse Glimmer's sliding windows may be given by their period", async () => {
  const [plain, other] = [await converted('muse-glimmer'), at('period.gguf')];
  await quantd(
    'quantize',
    plain,
    '--type=F32',
    '--override-kv=muse-glimmer.attention.sliding_window_pattern=int:4',
    '--out',
    other,
  );
  const events = parseEvents(await quantd('score', plain, other, ...SHORT, '--json'));
  expect(scoresOf(events).map(({ all }) => all.kld.value)).toEqual([0]);
});

test('the imatrix and recipe of a fused GGUF on a hub reproduce its blocks as separate tensors', async () => {
  const source = await converted('qwen35');
  const fused = await rewritten(source, 'fused.gguf', ...linear, qkv);
  await quantd('imatrix', fused, '--out', at('imatrix.gguf'), ...SHORT);
  const types = ['attn_qkv_gate=q5_1', 'attn_qkv=q4_1', 'ssm_beta_alpha=f32'];
  await quantd(
    ...['quantize', fused, '--type=Q4_0', '--pure', '--imatrix', at('imatrix.gguf')],
    ...[...types.map((type) => `--tensor-type=${type}`), '--out', at('M-Q4_K_XL.gguf')],
  );
  const files = {
    'imatrix.gguf': await readFile(at('imatrix.gguf')),
    'M-Q4_K_XL.gguf': await readFile(at('M-Q4_K_XL.gguf')),
  };
  const hub = await startHub(memoryRepository(files, { name: 'org/M-GGUF' }));
  try {
    const recipe = await quantd('recipe', 'from', 'hf.co/org/M-GGUF:Q4_K_XL', '--hub-url', hub.url);
    await writeFile(at('theirs.toml'), recipe.stdout);
    const { stdout } = await quantd(
      ...['release', source, '--recipe', at('theirs.toml'), '--name=M', '--out', at('ours')],
      ...['--imatrix', 'hf://org/M-GGUF/imatrix.gguf', '--hub-url', hub.url, '--no-score'],
    );
    expect(stdout).not.toMatch(/pattern|match no tensor/);
  } finally {
    await hub.close();
  }
  const sorted = (tensors: readonly Tensor[]) =>
    tensors.map(({ name, type, bytes }) => `${name} ${type} ${bytes.toString('base64')}`).sort();
  const { tensors } = await readGguf(at('ours/M-GGUF/M-Q4_0_CUSTOM.gguf'));
  const ours = [...linear, qkv].reduce<readonly Tensor[]>((all, change) => change(all), tensors);
  expect(sorted(ours)).toEqual(sorted((await readGguf(at('M-Q4_K_XL.gguf'))).tensors));
  await quantd('reproduce', at('ours/M-GGUF/quantd.lock.json'), '--source', source);
});

test('scoring a folder of GGUFs scores each text model once', async () => {
  const source = join(published, 'gemma4-dense');
  await mkdir(at('all'));
  await quantd(
    ...['quantize', source, '--type=Q8_0', '--mmproj=F16', '--split-max-tensors=30'],
    ...['--calibration=default', '--out', at('all'), ...SHORT],
  );
  const names = (await readdir(at('all'))).filter((name) => name.endsWith('.gguf'));
  expect(names.length).toBeGreaterThan(3);
  const files = names.map((name) => at(`all/${name}`));
  const run = await quantd('score', source, ...files, ...SHORT, '--json');
  expect(scoresOf(parseEvents(run))).toHaveLength(1);
  expect(run.stdout).toMatch(/skipping [^"]*imatrix.gguf: it is an importance matrix/);
  expect(run.stdout).toMatch(/skipping [^"]*: it is an mmproj file/);
});

test('intact files that quantd cannot run are not reported as damaged', async () => {
  const plain = await converted('qwen35-moe');
  const ollama = await rewritten(plain, 'ollama.gguf', (tensors) =>
    tensors.map((tensor) => ({ ...tensor, name: tensor.name.replace('ssm_dt.bias', 'ssm_dt') })),
  );
  expect(await refusal('score', plain, ollama, ...SHORT)).toMatch(/QD-3302.*Ollama's own format/);
  const biased = await converted('gpt-oss');
  const scaled = await rewritten(biased, 'scaled.gguf', scale(/down_exps\.weight/));
  expect(await refusal('score', biased, scaled, ...SHORT)).toMatch(/cannot run experts/);
  const [bytes, name] = [await readFile(plain), 'blk.0.ssm_out.weight'];
  // After the name come the number of dimensions and two sizes.
  bytes.writeUInt32LE(144, bytes.indexOf(name) + name.length + 20);
  await writeFile(at('ik.gguf'), bytes);
  expect(await refusal('inspect', at('ik.gguf'))).toMatch(/QD-3116.*ik_llama\.cpp/);
  bytes.writeUInt32LE(143, bytes.indexOf(name) + name.length + 20);
  await writeFile(at('ternary.gguf'), bytes);
  expect(await refusal('inspect', at('ternary.gguf'))).toMatch(
    /QD-3116.*llama\.cpp's block type PTQ1_0/,
  );
});

test('errors quote the imatrix path as typed, and explain the limits of a quantized source', async () => {
  const [source, matrix] = [await converted('qwen2'), at('of-base.gguf')];
  await quantd('imatrix', join(published, 'qwen35'), '--out', matrix, ...SHORT);
  const args = ['--imatrix', matrix, '--out', at('none')];
  expect(await refusal('quantize', source, '--type=Q4_0', ...args)).toMatch(/QD-4315.*of-base/s);
  await quantd('quantize', source, '--type=Q5_0', '--out', at('q5.gguf'));
  expect(await refusal('quantize', at('q5.gguf'), '--size=Q4_0', ...args)).toMatch(
    /QD-5305.*at least 8 bits per weight/,
  );
});
