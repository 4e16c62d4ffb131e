import {
  closeSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import { loadKernels } from './kernels.ts';
import { pageOutTo } from './page-out.ts';

const kernels = loadKernels({ addonPath, threads: 1 });
const directory = mkdtempSync(join(tmpdir(), 'quantd-page-out-'));
afterAll(() => {
  kernels.close();
  rmSync(directory, { recursive: true });
});

const many = Float32Array.from({ length: 200_001 }, (_, at) => at / 7).subarray(1);

test('large arrays move into an unlinked memory-mapped file', async () => {
  const paged = await pageOutTo(directory, kernels.mapFile)(many);
  if (process.platform === 'linux')
    expect(readFileSync('/proc/self/maps', 'utf8')).toContain(directory);
  expect(paged.buffer).not.toBe(many.buffer);
  expect(paged).toEqual(many);
  expect(readdirSync(directory)).toEqual([]);
});

test('writes go to the file, so that changed pages can leave memory too', () => {
  const path = join(directory, 'written');
  writeFileSync(path, new Uint8Array(4));
  const descriptor = openSync(path, 'r+');
  new Uint8Array(kernels.mapFile(descriptor, 4) ?? []).fill(7);
  closeSync(descriptor);
  expect([...readFileSync(path)]).toEqual([7, 7, 7, 7]);
  rmSync(path);
});

test('arrays stay in memory if they are small, or cannot be written', async () => {
  const few = many.subarray(0, 100);
  expect(await pageOutTo(directory, kernels.mapFile)(few)).toBe(few);
  expect(await pageOutTo(join(directory, 'missing'), kernels.mapFile)(many)).toBe(many);
});
