/**
 * Goal: a release remembers --vram, in its card and its lockfile. The tests extend one release in turn.
 *
 * @module-tag long
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { readLock } from '../../daemon/core/release/read-lock.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';

const MODEL = 'fixtures/published/qwen3-moe';
const TEXT = ['--calibration', 'default', '--chunks', '2', '--ctx', '64', '--no-score'];
// For this size, the search chooses other types with a graphics card than without.
const MIX = ['--type', 'Q5_K_M_MIX'];
const CARD = ['--vram', '8GB', '--fits-ctx', '512', '--cache-type', 'q8_0'];
const GPU = { vramBytes: 8 * 1024 ** 3, context: 512, cacheType: 'q8_0' };

let out: string;
const release = (...args: string[]): string[] => [
  'release',
  MODEL,
  ...TEXT,
  '--name=m',
  `--out=${out}`,
  ...args,
];
const read = (file: string): Buffer => readFileSync(join(out, 'm-GGUF', file));

function readGpus() {
  const { outputs, options } = readLock(read('quantd.lock.json')).lock;
  return {
    last: options.gpu,
    ...Object.fromEntries(outputs.map(({ ftype, gpu }) => [ftype, gpu])),
  };
}

beforeAll(async () => {
  const scratch = await makeScratch('vram-release');
  out = scratch.path;
  await mustRunQuantd(release(...MIX, ...CARD));
  return scratch.remove;
});

test('adding a type without --vram keeps the earlier value in the lockfile', async () => {
  await mustRunQuantd(release('--type', 'Q8_0'));
  expect(readGpus()).toStrictEqual({ last: GPU, Q5_K_M: GPU, Q8_0: undefined });
});

test('the model card names the GPU, and recommends neither -ngl nor --cpu-moe', () => {
  const card = read('README.md').toString();
  expect(card).toContain('MIX** was made for a graphics card with 8 GB of VRAM.');
  expect(
    card.match(/\| 8 GB \| `-c 512 --cache-type-k q8_0 --cache-type-v q8_0` \|/g),
  ).toHaveLength(2);
  expect(card).toMatch(/^llama-cli -hf .* --cache-type-k q8_0 /m);
  expect(card.match(/.*(-ngl|--cpu-moe).*/g)).toEqual([expect.stringContaining('Leave out')]);
});

test('repeating the mix without --vram names the missing options', async () => {
  const { stderr } = await runQuantd(release(...MIX));
  expect(stderr).toMatch(new RegExp(`QD-6001.*repeat the command with ${CARD.join(' ')}`, 's'));
  await mustRunQuantd(release(...MIX, ...CARD));
});

test('an earlier mix keeps its --vram when a new one is given, and the release reproduces', async () => {
  await mustRunQuantd(release('--type', 'Q8_0', '--vram', '12GB'));
  expect(readGpus()).toEqual({ last: { vramBytes: 12 * 1024 ** 3 }, Q5_K_M: GPU });
  const folder = join(out, 'm-GGUF');
  await mustRunQuantd(['verify', folder]);
  await mustRunQuantd(['reproduce', folder, '--source', MODEL, '--out', join(out, 'again')]);
});

test('--overwrite without --vram clears the recorded value', async () => {
  await mustRunQuantd(release(...MIX, '--overwrite'));
  expect(readGpus()).toEqual({});
  expect(read('README.md').toString()).not.toContain('On a graphics card');
});
