import { expect, test } from 'vitest';
import { Semaphore } from './semaphore.ts';

test('an aborted waiter takes nothing, and unblocks those behind it', async () => {
  const semaphore = new Semaphore(2);
  await semaphore.take(1);
  const stop = new AbortController();
  const [large, small] = [semaphore.take(2, 0, stop.signal), semaphore.take(1)];
  stop.abort(new Error('overtaken'));
  await expect(large).rejects.toThrow('overtaken');
  await expect(small).resolves.toBeTypeOf('function');
});
