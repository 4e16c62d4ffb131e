import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { root } from '../built.ts';
import { virtualRepository } from '../hub/virtual-repository.ts';
import { makeScratch } from '../quantd.ts';
import { LAYOUTS, totalBytes } from './layouts.ts';
import { readListing, shardsOf } from './real-shapes.ts';
import {
  generateTensors,
  readCheckpoint,
  type VirtualCheckpoint,
  writeVirtual,
} from './virtual.ts';

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');
const digestTensors = ({ tensors }: VirtualCheckpoint) =>
  Object.fromEntries(tensors.map(({ name, bytes, read }) => [name, sha256(read(0, bytes))]));
const readShards = async (model: string) => [...shardsOf(await readListing(model)).values()];

test.each(Object.entries(LAYOUTS))(
  '%s keeps every tensor, and is served with its real digests',
  async (_, layout) => {
    const scratch = await makeScratch('layouts');
    onTestFinished(scratch.remove);
    const { smallFiles, tensors } = readCheckpoint(join(root, 'fixtures/tiny-gemma4'));
    // Long enough for its random numbers to repeat.
    const generated = generateTensors(
      [{ name: 'long', dtype: 'BF16', shape: [2100, 1024], mean: 0, deviation: 1, rough: false }],
      1,
    );
    const checkpoint = { smallFiles, tensors: [...tensors, ...generated] };
    await writeVirtual(scratch.path, checkpoint, layout);
    expect(digestTensors(readCheckpoint(scratch.path))).toEqual(digestTensors(checkpoint));
    const { files } = await virtualRepository('test-org/model', checkpoint, layout);
    for (const file of files.filter(({ path }) => path.endsWith('.safetensors')))
      expect(file.sha256).toBe(sha256(readFileSync(join(scratch.path, file.path))));
  },
);

test.each([
  ['gemma-4-26B-A4B-it', 49_907_246_508, 1_704_763_408],
  ['gemma-4-31B-it', 49_784_788_364, 12_761_549_884],
])('%s has two shards of about the published sizes, in name order', async (model, large, small) => {
  const [first = [], second = []] = await readShards(model);
  expect(totalBytes(first) / large).toBeCloseTo(1, 2);
  expect(totalBytes([...first, ...second]) / (large + small)).toBeCloseTo(1, 5);
  const layers = first.flatMap(({ name }) => /model\.layers\.(\d+)/.exec(name)?.[1] ?? []);
  expect([...new Set(layers)].slice(0, 4)).toEqual(['0', '1', '10', '11']);
});

test('a layer of Qwen3.5-35B is scattered over its 14 shards', async () => {
  const shards = await readShards('Qwen3.5-35B-A3B');
  expect(shards).toHaveLength(14);
  const used = shards.filter((shard) => shard.some(({ name }) => name.includes('model.layers.0.')));
  expect(used.length).toBeGreaterThanOrEqual(3);
});
