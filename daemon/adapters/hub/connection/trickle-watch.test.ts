/** Goal: a slow connection is replaced, and a slow line is not given up. Method: bodies that advance a fake clock. */

import { beforeEach, expect, test } from 'vitest';
import { Passing } from '../hub-replies.ts';
import { TrickleWatch } from './trickle-watch.ts';

let nowMs: number;
let watch: TrickleWatch;
beforeEach(() => {
  nowMs = 0;
  watch = new TrickleWatch(() => nowMs);
});

/** Reads a body for a minute. @returns whether its connection was replaced */
async function isReplaced(bytesPerSecond: number, callerMs = 0): Promise<boolean> {
  const part = new Uint8Array(bytesPerSecond);
  async function* body(): AsyncGenerator<Uint8Array> {
    for (let second = 0; second < 60; second++) {
      nowMs += 1000;
      yield part;
    }
  }
  try {
    for await (const _ of watch.watch(body())) nowMs += callerMs;
    return false;
  } catch (error) {
    if (error instanceof Passing) return true;
    throw error;
  }
}

test('a connection far below the speed of others is replaced after ten seconds', async () => {
  expect([await isReplaced(8e6), await isReplaced(1e6)]).toEqual([false, false]);
  const startMs = nowMs;
  expect([await isReplaced(500), nowMs - startMs]).toEqual([true, 10_000]);
});

test('a line that is slow for all keeps its connections, at once or after a few attempts', async () => {
  expect(await isReplaced(500)).toBe(false);
  await isReplaced(8e6);
  const attempts = [];
  for (let attempt = 0; attempt < 6; attempt++) attempts.push(await isReplaced(20_000));
  expect(attempts).toEqual([true, true, true, false, false, false]);
});

test('a slow disk is not blamed on the connection', async () => {
  await isReplaced(8e6);
  expect(await isReplaced(8e6, 100_000)).toBe(false);
});
