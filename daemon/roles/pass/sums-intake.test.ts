/**
 * Goal: sums count as those of the chunks that they hold, also where one of these turns out bad
 * elsewhere in the moment when they are finished.
 */

import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { madeStatistics, madeModel as model } from '../../../cluster-tests/forward/made-layers.ts';
import { sumsKernels } from '../../../cluster-tests/reference/finish-gram.ts';
import { sumsBytes } from '../../core/importance/statistics.ts';
import type { DurableFiles } from '../../ports/index.ts';
import { SumsStore } from '../sums/sums-store.ts';
import { SumsIntake, type SumsOf } from './sums-intake.ts';

const sha256 = async (bytes: Uint8Array): Promise<Uint8Array> =>
  createHash('sha256').update(bytes).digest();
const storePorts = { kernels: { ...sumsKernels, sha256 } };

function filesInMemory(): DurableFiles {
  const files = new Map<string, Uint8Array>();
  return {
    list: async () => [...files.keys()],
    read: async (name) => files.get(name)?.slice(),
    write: async (name, ...parts) => void files.set(name, new Uint8Array(Buffer.concat(parts))),
    remove: async (name) => void files.delete(name),
    drop: async () => files.clear(),
  };
}

test.each(['before', 'while'])(
  'discards the sums of a chunk that turns out bad %s they are stored',
  async (when) => {
    const store = await SumsStore.open(filesInMemory(), model.statistics, storePorts);
    const stored: SumsOf[] = [];
    let leftOut = when === 'before' ? [3] : [];
    const onStored = (sums: SumsOf): number => stored.push(sums);
    const intake = new SumsIntake({
      model,
      store,
      leftOutOf: () => leftOut,
      onStored,
      isComplete: () => false,
    } as never);
    const bytes = new Uint8Array(sumsBytes(madeStatistics));
    const storing = intake.store({ layer: 0, group: 0, leftOut: [] }, bytes);
    leftOut = [3];
    await storing;
    expect([store.list(), stored]).toEqual([[], []]);
    const without = { layer: 0, group: 0, leftOut };
    await intake.store(without, bytes);
    expect([store.list(), stored]).toEqual([[without], [without]]);
  },
);

test('stale sums that include a bad chunk do not stand in for their replacement', async () => {
  const store = await SumsStore.open(filesInMemory(), model.statistics, storePorts);
  await store.put(0, [0], [], new Uint8Array(sumsBytes(madeStatistics)));
  const ports = { network: { pull: () => Promise.reject(new Error('it is offline')) } };
  const intake = new SumsIntake({ model, store, ports, leftOutOf: () => [3] } as never);
  const of = { layer: 0, group: 0, leftOut: [3] };
  expect(await intake.take('tower', of, new Uint8Array(32), AbortSignal.abort())).toBe(false);
});
