/**
 * Goal: files pass both ways between quantd and llama.cpp 1.2.
 * Method: files and listings that its tools have written, since the tests' own llama.cpp is older.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { compareGguf } from '../oracle/compare-gguf.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { root } from '../support/built.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { published } from './families.ts';

const SOURCE = join(published, 'qwen3');
const THEIRS = join(root, 'fixtures/llama-1.2/qwen3-Q4_K_M.gguf');
const IMATRIX = join(root, 'fixtures/llama-1.2/qwen3-imatrix.gguf');
const QUICK = ['--chunks', '2', '--ctx', '32'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('llama-1.2');
});
afterAll(() => scratch.remove());
const at = (name: string): string => join(scratch.path, name);

test("--compat gives llama-quantize's file", async () => {
  const options = ['--type', 'Q4_K_M', '--imatrix', IMATRIX, '--compat', 'llama-quantize'];
  await mustRunQuantd(['quantize', SOURCE, ...options, '--out', at('compat.gguf')]);
  const [ours, theirs] = [await readGguf(at('compat.gguf')), await readGguf(THEIRS)];
  expect(compareGguf({ ours, theirs })).toEqual([]);
});

test('a file with four dimensions is scored as the same tensors are without them', async () => {
  const options = ['--like', THEIRS, '--imatrix', IMATRIX, '--out', at('like.gguf')];
  await mustRunQuantd(['quantize', SOURCE, ...options]);
  const scored = await mustRunQuantd([
    'score',
    SOURCE,
    THEIRS,
    at('like.gguf'),
    ...QUICK,
    '--json',
  ]);
  const [theirs, ours] = parseEvents(scored).filter(({ type }) => type === 'score');
  expect(theirs?.['all']).toMatchObject({ kld: { value: expect.any(Number) } });
  expect(ours?.['all']).toEqual(theirs?.['all']);
});

test('split and merge keep the four dimensions', async () => {
  await mustRunQuantd(['split', THEIRS, '--split-max-tensors', '13', '--out', at('parts')]);
  await mustRunQuantd(['merge', at('parts-00001-of-00002.gguf'), '--out', at('merged.gguf')]);
  const [ours, theirs] = [await readGguf(at('merged.gguf')), await readGguf(THEIRS)];
  expect(compareGguf({ ours, theirs })).toEqual([]);
});

test.for([
  ['qwen35', ['attn_qkv_gate', 'ssm_beta_alpha']],
  ['qwen4-exp', ['attn_qkv_gate', 'ssm_beta_alpha', 'hc_attn_down_inject', 'hc_ffn_down_inject']],
] as const)(
  "the imatrix of %s has entries for the converter's joined tensors",
  async ([name, joined]) => {
    const [source, file] = [join(published, name), at(`${name}-imatrix.gguf`)];
    await mustRunQuantd(['imatrix', source, ...QUICK, '--out', file]);
    const { tensors } = await readGguf(file);
    const sumsOf = (entry: string) => tensors.find((one) => one.name === `${entry}.in_sum2`)?.bytes;
    for (const entry of joined.map((stem) => `blk.0.${stem}.weight`)) {
      const first = entry.replace(/_(gate|alpha|inject)\./, '.');
      expect(sumsOf(entry), entry).toBeDefined();
      expect(sumsOf(entry)).toEqual(sumsOf(first));
    }
    const { stdout, stderr } = await mustRunQuantd([
      'plan',
      source,
      '--type',
      'Q4_0',
      '--imatrix',
      file,
    ]);
    expect(stdout + stderr).not.toContain('match no tensor');
  },
);

test('an NVFP4 matrix is not written without its scale', async () => {
  const options = ['--type', 'Q8_0', '--tensor-type', 'ffn_up=nvfp4', '--out', at('nvfp4')];
  const { code, stderr } = await runQuantd(['quantize', SOURCE, ...options]);
  expect([code, stderr]).toEqual([2, expect.stringMatching(/QD-4114.*ffn_up/s)]);
});

test('--target-size counts in steps of 1024, and --target-bpw counts the tensors', async () => {
  const make = async (...target: string[]) => {
    const file = at(`${target[0]}.gguf`);
    await mustRunQuantd(['quantize', SOURCE, ...target, ...QUICK, '--no-score', '--out', file]);
    return await readGguf(file);
  };
  const { bytes } = await make('--target-size', '450k');
  expect(bytes.length).toBeLessThanOrEqual(450 * 1024);
  expect(bytes.length).toBeGreaterThan(450_000);
  const { tensors } = await make('--target-bpw', '6.2');
  const sum = (of: (tensor: (typeof tensors)[number]) => number): number =>
    tensors.reduce((total, tensor) => total + of(tensor), 0);
  const weights = sum(({ shape }) => shape.reduce((product, length) => product * length));
  const bits = sum((tensor) => 8 * tensor.bytes.length) / weights;
  expect(bits).toBeLessThanOrEqual(6.2);
  expect(bits).toBeGreaterThan(6.1);
});
