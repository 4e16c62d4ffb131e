/**
 * Goal: an importance matrix has what today's llama-imatrix writes, and the older form is read.
 * Method: a file of llama-imatrix is read and written again; measured sums are compared with what they must be.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { readGguf } from '../oracle/gguf-file.ts';
import { published } from '../published/families.ts';
import { connectQuantd, makeScratch, mustRunQuantd } from '../support/quantd.ts';

const THEIRS = join(published, 'SmolLM2-135M-Instruct', 'imatrix.gguf');

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let daemon: Awaited<ReturnType<typeof connectQuantd>>;
const at = (name: string): string => join(scratch.path, name);
beforeAll(async () => {
  scratch = await makeScratch('todays-form');
  daemon = await connectQuantd(at('data'));
});
afterAll(async () => {
  await daemon.close();
  await scratch.remove();
});

async function read(file: string) {
  const { metadata, tensors } = await readGguf(file);
  const numbers = new Map(
    tensors.map(({ name, bytes }) => [name, [...new Float32Array(Uint8Array.from(bytes).buffer)]]),
  );
  return { metadata, numbers, of: (name: string): number[] => numbers.get(name) ?? [] };
}

async function written(name: string, ...args: string[]) {
  await mustRunQuantd(['imatrix', ...args, '--out', at(name)], { data: at('data') });
  return await read(at(name));
}

test('a llama-imatrix file round-trips with its keys, sums and statistics', async () => {
  const theirs = await read(THEIRS);
  const ours = await written('again.gguf', '--in-file', THEIRS, '--share-calibration');
  expect(ours.metadata).toEqual(theirs.metadata);
  expect([...ours.numbers.keys()]).toEqual([...theirs.numbers.keys()]);
  const wrong = [...theirs.numbers].flatMap(([name, values]) =>
    values.flatMap((value, index) => {
      const own = ours.of(name)[index] ?? 0;
      // llama-imatrix computes its stats in binary32.
      const isNear =
        name.endsWith('.stats') && Math.abs(own - value) <= 1e-4 * Math.abs(value) + 1e-6;
      return isNear || Object.is(own, value) ? [] : [`${name}[${index}]: ${own}, not ${value}`];
    }),
  );
  expect(wrong.slice(0, 10)).toEqual([]);
});

test('merging adds the signed sums, and drops them if one file has none', async () => {
  const name = 'blk.3.ffn_down.weight.in_sum';
  const twice = await written('twice.gguf', '--in-file', `${THEIRS},${THEIRS}`);
  expect(twice.of(name)).toEqual((await read(THEIRS)).of(name).map((sum) => 2 * sum));
  // The .dat format has no signed sums.
  const dat = ['imatrix', '--in-file', THEIRS, '--format', 'dat', '--out', at('old.dat')];
  await mustRunQuantd(dat, { data: at('data') });
  await written('old.gguf', '--in-file', at('old.dat'));
  const mixed = await written('mixed.gguf', '--in-file', `${THEIRS},${at('old.gguf')}`);
  expect([...mixed.numbers.keys()].filter((each) => !/(in_sum2|counts)$/.test(each))).toEqual([]);
  expect(mixed.metadata.map(({ key }) => key)).not.toContain('imatrix.stats_schema');
});

test('signed sums equal the sums of the inputs, including for experts', async () => {
  const model = join(published, 'qwen3-moe');
  const args = [
    model,
    '--calibration',
    'fixtures/calibration.txt',
    '--ctx',
    '32',
    '--chunks',
    '17',
  ];
  const { of, numbers } = await written('measured.gguf', ...args);
  // Each token that the router sees goes to so many experts.
  const [router, experts] = ['blk.1.ffn_gate_inp.weight', 'blk.1.ffn_up_exps.weight'];
  const [tokens = 0] = of(`${router}.counts`);
  const used = of(`${experts}.counts`).reduce((sum, count) => sum + count) / tokens;
  const sums = of(`${router}.in_sum`);
  expect([sums.some((sum) => sum < 0), sums.some((sum) => sum > 0)]).toEqual([true, true]);
  for (const [column, sum] of sums.entries()) {
    const parts = of(`${experts}.in_sum`).filter((_, index) => index % sums.length === column);
    expect(parts.reduce((all, part) => all + part) / used).toBeCloseTo(sum, 3);
  }
  // From the data directory this time.
  expect((await written('cached.gguf', ...args)).numbers).toEqual(numbers);
  const other = written('measured.gguf', '--in-file', THEIRS);
  await expect(other).rejects.toThrow('QD-6001');
});
