/**
 * Goal: refining IQ2 and scaling channels lower the error in llama.cpp, `_R` has the same bytes on any machines, and a
 * model that was trained for a grid keeps it.
 * Method: whole processes on small trained models.
 *
 * @module-tag long
 */

import { createHash } from 'node:crypto';
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { blockTypes } from '../../daemon/core/gguf/block-types.ts';
import { lockFile } from '../../proto/formats/lockfile.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { scoresOf } from '../score/llama-score.ts';
import {
  rewriteSafetensors,
  type StoredTensor,
} from '../support/checkpoints/rewrite-safetensors.ts';
import { endDaemons } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';

// Its rows take K types.
const SOURCE = 'fixtures/tiny-gemma4-k';
const TEXT = ['--chunks', '16', '--ctx', '64'];
const TWINS = ['--type', 'Q4_K_M,IQ2_XS', '--refine', ...TEXT];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
const args = (out: string, source: string, ...more: string[]): string[] => [
  ...[source, '--name', 'm', '--json', '--out', at(out), ...more],
];
const run = async (...all: string[]) => parseEvents(await mustRunQuantd(all, { data: at('data') }));

beforeAll(async () => {
  scratch = await makeScratch('steps');
  await run('quantize', ...args('two', SOURCE, ...TWINS));
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

/** A copy of SOURCE whose BF16 tensors are edited in place as binary32. */
function edited(name: string, edit: (values: Float32Array, tensor: StoredTensor) => void): string {
  cpSync(SOURCE, at(name), { recursive: true });
  const change = (tensor: StoredTensor): StoredTensor => {
    const length = tensor.bytes.length / 2;
    const words = Uint32Array.from({ length }, (_, i) => tensor.bytes.readUInt16LE(2 * i) << 16);
    edit(new Float32Array(words.buffer), tensor);
    const halves = Uint16Array.from(words, (word) => (word + 0x7fff + ((word >>> 16) & 1)) >>> 16);
    return { ...tensor, bytes: Buffer.from(halves.buffer) };
  };
  for (const file of readdirSync(SOURCE).filter((each) => each.endsWith('.safetensors'))) {
    const bytes = rewriteSafetensors(readFileSync(join(SOURCE, file)), (all) => all.map(change));
    writeFileSync(at(name, file), bytes);
  }
  return at(name);
}

test('IQ2 is refined too', async () => {
  const files = ['m-IQ2_XS.gguf', 'm-IQ2_XS_R.gguf'].map((file) => at('two', file));
  const [plain, refined] = scoresOf(await run('score', SOURCE, ...files, '--ctx', '64', '--json'));
  expect(refined?.all.kld.value).toBeLessThan(0.9 * (plain?.all.kld.value ?? 0));
});

test.each([
  ['Q4_K_M_R', 'e9e7bc425718cedea7ee80b7d478e0f4f57dbff877e34ae0c51a0bd232830056'],
  ['IQ2_XS_R', '0a29e282c6366837e1d12efed891f25f0d0055325a8ba240aac4b667ec5c3fe0'],
])('%s has the tensors that lockfiles depend on', async (type, digest) => {
  const { tensors } = await readGguf(at('two', `m-${type}.gguf`));
  const bytes = Buffer.concat(tensors.map((tensor) => tensor.bytes));
  expect(createHash('sha256').update(bytes).digest('hex')).toBe(digest);
});

test.skipIf(whyNoOracle() !== undefined)(
  'scaling lowers the error that outlier channels cause in llama.cpp',
  async () => {
    // The same function: a few channels are 32 times as large behind the norms, and their weights as small.
    const source = edited('outliers', (values, { name, shape }) => {
      const isNorm = /(input|pre_feedforward)_layernorm\./.test(name);
      const isReader = /\.(self_attn\.[qkv]|mlp\.(gate|up))_proj\./.test(name);
      if (!isNorm && !isReader) return;
      for (let i = 0; i < values.length; i++) {
        if ((i % (shape.at(-1) ?? 1)) % 100 === 7)
          values[i] = (values[i] ?? 0) * (isNorm ? 32 : 1 / 32);
      }
    });
    const options = ['--type', 'Q6_K_R', ...TEXT];
    await run('quantize', ...args('o1', source, ...options, '--type', 'F32'));
    const output = 'name = "scaled"\nftype = "Q6_K"\nscale = true\nrefine = true';
    writeFileSync(at('scaled.toml'), `recipe = 6\n[[output]]\n${output}\n`);
    const recipe = ['--recipe', at('scaled.toml'), '--calibration', 'default', ...TEXT];
    await run('quantize', ...args('o2', source, ...recipe));
    const oracle = openOracle();
    const text = readFileSync('fixtures/evaluation.txt', 'utf8').slice(0, 1000);
    const [ids = []] = await oracle.tokenize(at('o1/m-F32.gguf'), [text]);
    const logitsOf = async (file: string): Promise<number[]> =>
      (await oracle.allLogits(at(file), [ids.slice(0, 128)])).flat().flatMap((row) => [...row]);
    const wanted = await logitsOf('o1/m-F32.gguf');
    const errorOf = async (file: string): Promise<number> =>
      (await logitsOf(file)).reduce((sum, logit, i) => sum + (logit - (wanted[i] ?? 0)) ** 2, 0);
    const left = (await errorOf('o2/m-scaled.gguf')) / (await errorOf('o1/m-Q6_K_R.gguf'));
    await oracle.close();
    expect(left).toBeLessThan(0.5);
  },
);

soakTest(
  'a cluster makes the same release, which is scored on human text and reproduces',
  async () => {
    const coordinator = await startCoordinator(scratch.path);
    await startWorkers(scratch.path, coordinator, [{ name: 'a' }, { name: 'b', isa: 'scalar' }]);
    const options = [...TWINS, '--score-chunks', '8'];
    await startRun(['release', ...args('release', SOURCE, ...options)], coordinator.data).done;
    const folder = at('release', 'm-GGUF');
    expect(digestsOf(folder)).toEqual(digestsOf(at('two')));
    const read = (file: string): string => readFileSync(join(folder, file), 'utf8');
    const { lock } = lockFile.parse(JSON.parse(read('quantd.lock.json')));
    expect(lock.contracts.types).toHaveProperty(['refined']);
    expect(read('README.md')).toMatch(/tokens of human-written text/);
    expect(read('README.md')).not.toContain('channels are scaled');
    expect(read('REPRODUCE.md')).toContain('--refine');
    const kinds = lock.outputs[0]?.score?.kinds.map(({ kind }) => kind);
    expect(kinds?.sort()).toEqual(['code', 'languages', 'prose']);
    await run('verify', folder, '--source', SOURCE, '--spot', '9999', '--json');
    await run('reproduce', folder, '--source', SOURCE, '--json');
  },
);

test('detects weights trained on a 4-bit grid, and --best preserves them', async () => {
  const source = edited('trained', (values, { name, shape }) => {
    if (shape.length < 2 || name.includes('router') || (shape.at(-1) ?? 0) % 32 !== 0) return;
    for (let start = 0; start < values.length; start += 32) {
      const block = values.subarray(start, start + 32);
      const step = Math.max(Math.max(...block) / 7, Math.min(...block) / -8);
      block.set(block.map((value) => step * Math.round(value / step)));
    }
  });
  const noticesOf = (events: Awaited<ReturnType<typeof run>>): string =>
    JSON.stringify(events.filter(({ type }) => type === 'notice'));
  const plain = ['--type', 'Q4_0,Q6_K'];
  expect(noticesOf(await run('quantize', ...args('usual', SOURCE, ...plain)))).not.toContain(
    'grid',
  );
  expect(noticesOf(await run('quantize', ...args('grid', source, ...plain)))).toContain(
    '--type Q4_0 --best',
  );
  const best = ['--type', 'Q4_0', '--best', '--no-score', ...TEXT];
  expect(noticesOf(await run('quantize', ...args('grid', source, ...best)))).toMatch(
    /(\d+) of \1 matrices/,
  );
  const files = ['Q4_0', 'Q6_K', 'Q4_0_MIXR'].map((type) => at('grid', `m-${type}.gguf`));
  const [usual = '', , kept = ''] = files;
  expect(statSync(kept).size).toBeLessThan(statSync(usual).size);
  const types = new Set((await readGguf(kept)).tensors.map(({ type }) => type));
  expect(types).toEqual(new Set([blockTypes.F32.id, blockTypes.Q4_0.id]));
  const scores = scoresOf(await run('score', source, ...files, '--ctx', '64', '--json'));
  const [four = 0, six = 0, own = 1] = scores.map(({ all }) => all.kld.value);
  expect(own).toBeLessThan(Math.min(four / 30, six / 5));
});
