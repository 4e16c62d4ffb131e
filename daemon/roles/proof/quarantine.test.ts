/** Goal: results of unverified weights reach only a run that continues their download. Each Quarantine is a new process. */

import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import type { DurableFiles, DurableFolders } from '../../ports/index.ts';
import { Quarantine } from './quarantine.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();

function createFolder(): DurableFiles {
  const files = new Map<string, Uint8Array>();
  return {
    list: async () => [...files.keys()],
    read: async (name) => files.get(name),
    write: async (name, ...parts) => void files.set(name, Buffer.concat(parts)),
    remove: async (name) => void files.delete(name),
    drop: async () => files.clear(),
  };
}

/** A disk with one folder of sums. cluster-tests/download/wrong-bytes.test.ts covers the blocks of outputs. */
function createDisk() {
  const folder = createFolder();
  const measurements = { open: async () => folder } as unknown as DurableFolders;
  return async (download?: string) => {
    const quarantine = new Quarantine(
      { measurements, sha256 },
      download ? async () => download : undefined,
    );
    const sums = await quarantine.measurements.open('sums');
    const compute = () => sums.write('layer', Uint8Array.of(1));
    return { quarantine, sums, compute, found: await sums.list() };
  };
}

async function crashBeforeVerifying() {
  const start = createDisk();
  const { quarantine, compute } = await start('first');
  await quarantine.hold();
  await compute();
  return start;
}

test.each([
  ['another download', 'second'],
  ['a local source', undefined],
])('a run with %s deletes unverified sums', async (_, download) => {
  const start = await crashBeforeVerifying();
  const { found, quarantine } = await start(download);
  expect(found).toEqual([]);
  expect(quarantine.isPending).toBe(false);
});

test('the same download resumes them, and shares them once it is verified', async () => {
  const start = await crashBeforeVerifying();
  const { found, quarantine } = await start('first');
  expect(found).toEqual(['layer']);
  expect(quarantine.isPending).toBe(true);
  await quarantine.release();
  expect((await start()).found).toEqual(['layer']);
});

test('a folder that was dropped is marked again by its next write', async () => {
  const start = await crashBeforeVerifying();
  const { quarantine, sums, compute } = await start('first');
  await quarantine.hold();
  await sums.drop();
  await compute();
  expect((await start()).found).toEqual([]);
});
