import { expect, test } from 'vitest';
import { squareBytes } from '../../core/importance/gram.ts';
import type { Task } from '../../core/plan/plan.ts';
import { borrowBuffer } from '../../util/buffer-pool.ts';
import { Deferred } from '../../util/deferred.ts';
import { GramCache } from './gram-cache.ts';

const COLUMNS = 32;

const taskOf = (digest: number): Task =>
  ({ columns: COLUMNS, moments: { digest: Uint8Array.of(digest), span: COLUMNS } }) as Task;

const settle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('a matrix is loaded once, and its buffer is reused only after its last task has ended', async () => {
  const loaded: Uint8Array[] = [];
  const cache = new GramCache(async (digest, bytes) => {
    const values = borrowBuffer(bytes).fill(digest[0] ?? 0);
    loaded.push(values);
    return values;
  });
  const mayEnd = new Deferred<void>();
  const slow = cache.use(taskOf(7), () => mayEnd.promise);
  expect(await cache.use(taskOf(7), async ({ moments }) => moments?.values?.[0])).toBe(7);
  cache.clear();
  await settle();
  expect(loaded.map(({ length }) => length)).toEqual([squareBytes(COLUMNS, COLUMNS)]);
  mayEnd.resolve();
  await slow;
  await settle();
  // The pool detaches a small buffer that has come back.
  expect(loaded.map(({ length }) => length)).toEqual([0]);
});
