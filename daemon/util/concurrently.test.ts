import { setImmediate as yieldTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { mapConcurrently } from './concurrently.ts';

async function wait(turns: number): Promise<void> {
  for (let turn = 0; turn < turns; turn++) await yieldTurn();
}

test('keeps the order of the items and stays within the limit', async () => {
  let running = 0;
  let most = 0;
  const results = await mapConcurrently([5, 1, 3, 0, 2], 3, async (turns) => {
    most = Math.max(most, ++running);
    await wait(turns);
    running--;
    return 2 * turns;
  });
  expect(results).toEqual([10, 2, 6, 0, 4]);
  expect(most).toBe(3);
});

test("waits for running items, starts no more, and throws the first item's error", async () => {
  const ended: number[] = [];
  const mapping = mapConcurrently([3, 1, 0], 2, async (turns) => {
    await wait(turns);
    ended.push(turns);
    throw new Error(`after ${turns}`);
  });
  await expect(mapping).rejects.toThrow('after 3');
  expect(ended).toEqual([1, 3]);
});
