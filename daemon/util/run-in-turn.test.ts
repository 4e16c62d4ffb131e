/**
 * Goal: items start in order, within both bounds, and nothing is left running when an error is thrown.
 * Method: seeded items whose loads and runs take a random number of turns of the event loop, and may fail.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { runInTurn } from './run-in-turn.ts';

const turns = fc.nat(4);
const bound = fc.integer({ min: 1, max: 4 });
const step = fc.constantFrom('load', 'run');

async function pause(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn++) await nextTurn();
}

test('items start in order and within the bounds, and the first error waits for all work', async () => {
  const items = fc.array(
    fc.record({ load: turns, run: turns, fails: fc.option(step, { freq: 2 }) }),
  );
  await fc.assert(
    fc.property(items, bound, bound, async (all, loadedMax, runningMax) => {
      const [loaded, running] = [new Set<number>(), new Set<number>()];
      const peaks = { loaded: 0, running: 0 };
      const started: number[] = [];
      let busy = 0;
      const work = async (index: number, kind: 'load' | 'run'): Promise<void> => {
        busy++;
        await pause(all[index]?.[kind] ?? 0);
        busy--;
        if (all[index]?.fails === kind) throw new Error(`item ${index}`);
      };
      const outcome = await runInTurn(all, {
        loadedMax,
        runningMax,
        load: async (_item, _signal, index) => {
          peaks.loaded = Math.max(peaks.loaded, loaded.add(index).size);
          await work(index, 'load');
        },
        run: async (_item, _earlier, index) => {
          started.push(index);
          peaks.running = Math.max(peaks.running, running.add(index).size);
          await work(index, 'run');
          running.delete(index);
          loaded.delete(index);
        },
      }).catch((error: Error) => error.message);
      const failing = all.findIndex(({ fails }) => fails !== null);
      expect(outcome).toBe(failing < 0 ? undefined : `item ${failing}`);
      expect(busy).toBe(0);
      expect(started).toEqual([...started.keys()]);
      expect(started.length).toBeGreaterThanOrEqual(failing < 0 ? all.length : failing);
      expect(peaks.loaded).toBeLessThanOrEqual(loadedMax);
      expect(peaks.running).toBeLessThanOrEqual(runningMax);
    }),
  );
});

test('an item starts while the one before it runs, and learns of its failure', async () => {
  const seen: unknown[] = [];
  const running = runInTurn(['first', 'second'], {
    loadedMax: 2,
    runningMax: 2,
    run: async (item, earlier) => {
      if (item === 'second') return await earlier.catch((error: unknown) => void seen.push(error));
      await pause(1);
      throw new Error(item);
    },
  });
  await expect(running).rejects.toThrow('first');
  expect(seen).toEqual([new Error('first')]);
});
