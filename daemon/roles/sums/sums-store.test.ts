/**
 * Goal: the sums of a layer are the same in whatever order they were stored, joined and read again,
 * and a crash leaves nothing that is half there.
 */

import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { finishGram, sumsKernels } from '../../../cluster-tests/reference/finish-gram.ts';
import { groupSet } from '../../core/importance/group-set.ts';
import { sumsBytes } from '../../core/importance/statistics.ts';
import type { Statistic } from '../../core/models/forward.ts';
import type { DurableFiles } from '../../ports/index.ts';
import { type GramPorts, GramWriter } from './gram-store.ts';
import { SumsStore } from './sums-store.ts';

const sha256 = async (bytes: Uint8Array): Promise<Uint8Array> =>
  createHash('sha256').update(bytes).digest();
const kernels = { ...sumsKernels, sha256, info: { threads: 2 }, finishGram };
const ports = { kernels, clock: { now: () => 0, after: () => () => undefined } };
const statistics: Statistic[][] = [
  [{ names: ['a'], matrices: 1, columns: 3 }],
  [{ names: ['b', 'c'], matrices: 2, columns: 2 }],
];

class Files implements DurableFiles {
  readonly files = new Map<string, Uint8Array>();
  /** So many removals are forgotten, as by a crash. */
  lostRemovals = 0;

  async list(): Promise<readonly string[]> {
    return [...this.files.keys()];
  }

  async read(name: string): Promise<Uint8Array | undefined> {
    return this.files.get(name)?.slice();
  }

  async write(name: string, ...parts: Uint8Array[]): Promise<void> {
    this.files.set(name, new Uint8Array(Buffer.concat(parts)));
  }

  async remove(name: string): Promise<void> {
    if (this.lostRemovals > 0) this.lostRemovals--;
    else this.files.delete(name);
  }

  async drop(): Promise<void> {
    this.files.clear();
  }
}

test.each([false, true])(
  'Gram matrices are finished during a pass, and again if their sums change: %s',
  async (isChanged) => {
    const own = [{ names: [], matrices: 0, columns: 2, moments: { tensors: ['a'], matrices: 1 } }];
    const sumsOf = (corner: number) => new Uint8Array(Float32Array.of(8, 4, corner, 4).buffer);
    const store = await SumsStore.open(new Files(), [own], ports);
    const written = new Files();
    const writes = vi.spyOn(written, 'write');
    const measurements = { open: async () => written };
    const writerOf = () =>
      new GramWriter(
        '',
        { ...ports, measurements } as unknown as GramPorts,
        new AbortController().signal,
      );
    const timers: (() => void)[] = [];
    const after = (_: number, work: () => void) => {
      timers.push(work);
      return () => undefined;
    };
    const look = async (): Promise<void> => {
      timers.shift()?.();
      await new Promise(setImmediate);
    };
    const [early, late] = [writerOf(), writerOf()];
    const model = { layers: [{ weights: [] }], statistics: [own] };
    const stop = early.writeEarly({ store, model, groups: 2 }, { after });
    for (const group of [0, 1]) {
      await store.put(0, [group], [], sumsOf(1));
      await look();
      expect(writes).toHaveBeenCalledTimes(group);
    }
    if (isChanged) await store.drop(1).then(() => store.put(0, [1], [16], sumsOf(2)));
    await stop();
    const measured = { statistics: own, bytes: await store.sums(0, groupSet([0, 1])) };
    await early.add(measured, 0);
    expect(writes).toHaveBeenCalledTimes(isChanged ? 2 : 1);
    await late.add(measured, 0);
    expect(early.entries).toEqual(late.entries);
  },
);

test('Gram matrices are added in the order of their groups, however they arrive and are joined', async () => {
  const moments = { tensors: ['a'], matrices: 1 };
  const layers = [[{ names: [], matrices: 0, columns: 1, moments }]];
  // In binary32 most other orders give another sum.
  const terms = [2 ** 24, 1, -(2 ** 24), 3, 2 ** 25, 1, 1];
  const groups = [...terms.keys()];
  const orders = fc.shuffledSubarray(groups, { minLength: groups.length });
  const adds = fc.property(orders, async (order) => {
    const files = new Files();
    const store = await SumsStore.open(files, layers, ports);
    for (const group of order) {
      await store.put(0, [group], [], new Uint8Array(Float32Array.of(1, terms[group] ?? 0).buffer));
      await store.join(0, () => true);
    }
    expect(files.files.size).toBe(1);
    const { buffer } = (await store.sums(0, groupSet(groups))).slice();
    expect([...new Float32Array(buffer)]).toEqual([7, terms.reduce((a, b) => Math.fround(a + b))]);
  });
  await fc.assert(adds, { seed: 44 });
});

/** Sums of a group: each a small number, so that adding is easy to check by eye. */
function sumsOf(layer: number, group: number): Uint8Array {
  const bytes = new Uint8Array(sumsBytes(statistics[layer] ?? []));
  for (let at = 0; at < bytes.length; at += 8) bytes[at] = 1 + ((group + at) % 5);
  return bytes;
}

const GROUPS = 12;

async function wanted(layer: number): Promise<Uint8Array> {
  const store = await SumsStore.open(new Files(), statistics, ports);
  for (let group = 0; group < GROUPS; group++) {
    await store.put(layer, [group], [], sumsOf(layer, group));
  }
  return await store.sums(layer, groupSet(Array.from({ length: GROUPS }, (_, at) => at)));
}

test('the stored sums do not depend on order, merging, restarts or lost deletions', async () => {
  const whole = [await wanted(0), await wanted(1)];
  const all = groupSet(Array.from({ length: GROUPS }, (_, at) => at));
  const anyOrder = fc.shuffledSubarray(
    Array.from({ length: 2 * GROUPS }, (_, at) => [at % 2, Math.floor(at / 2)] as const),
    { minLength: 2 * GROUPS },
  );
  await fc.assert(
    fc.property(anyOrder, fc.nat(12), fc.nat(23), async (order, lost, restart) => {
      const files = new Files();
      let store = await SumsStore.open(files, statistics, ports);
      for (const [index, [layer, group]] of order.entries()) {
        await store.put(layer, [group], [], sumsOf(layer, group));
        // Told twice: it is there already.
        await store.put(layer, [group], [], sumsOf(layer, group));
        files.lostRemovals = lost;
        await store.join(layer, (each) => store.has(0, each) && store.has(1, each));
        files.lostRemovals = 0;
        if (index === restart) store = await SumsStore.open(files, statistics, ports);
      }
      expect(store.list()).toHaveLength(2 * GROUPS);
      for (const layer of [0, 1]) expect(await store.sums(layer, all)).toEqual(whole[layer]);
    }),
    { numRuns: 50 },
  );
});

test('a torn file counts as missing, and a dropped group is removed from every layer', async () => {
  const files = new Files();
  const store = await SumsStore.open(files, statistics, ports);
  for (const layer of [0, 1]) await store.put(layer, [3], [50], sumsOf(layer, 3));
  await store.put(0, [4], [], sumsOf(0, 4));
  expect(store.list()).toContainEqual({ layer: 1, group: 3, leftOut: [50] });
  await store.drop(3, [50]);
  expect(store.list()).toHaveLength(3);
  await store.drop(3, [50, 51]);
  expect(store.list()).toEqual([{ layer: 0, group: 4, leftOut: [] }]);
  for (const bytes of files.files.values()) bytes[bytes.length - 1] = 7;
  files.files.set('ab'.repeat(32), new Uint8Array(5));
  const again = await SumsStore.open(files, statistics, ports);
  expect(again.list()).toEqual([]);
  expect(files.files.size).toBe(0);
});
