import { setImmediate as yieldTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { LayerWindow } from '../../core/run/windows.ts';
import { Deferred } from '../../util/deferred.ts';
import { BlocksQueue } from './blocks-queue.ts';

const windowAt = (from: number): LayerWindow => ({
  from,
  to: from + 1,
  tensors: [],
  ranges: [],
});

function openQueue() {
  const started: Deferred<void>[] = [];
  const plan = { tasks: [], outputs: [], sourceBytes: 0, fileDigests: new Map() };
  const queue = new BlocksQueue({
    plan: async (window) => ({ window, plan, lacking: [] }),
    make: () => {
      const making = new Deferred<void>();
      started.push(making);
      return making.promise;
    },
  });
  return { queue, started };
}

test('the caller continues while a window is made, and the next one waits for it', async () => {
  const { queue, started } = openQueue();
  queue.add(windowAt(0));
  expect(await queue.advance()).toEqual(windowAt(0));
  queue.add(windowAt(1));
  const advancing = queue.advance();
  await yieldTurn();
  expect(started).toHaveLength(1);
  started[0]?.resolve();
  expect(await advancing).toEqual(windowAt(1));
  expect(started).toHaveLength(2);
});

test('a failure in the background is thrown before another window starts', async () => {
  const { queue, started } = openQueue();
  queue.add(windowAt(0));
  await queue.advance();
  started[0]?.reject(new Error('the disk is full'));
  await yieldTurn();
  queue.add(windowAt(1));
  await expect(queue.finish()).rejects.toThrow('the disk is full');
  expect(started).toHaveLength(1);
});
