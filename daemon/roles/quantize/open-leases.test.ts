import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { OpenLeases } from './open-leases.ts';

const batch = [0, 1].map((task) => ({ task, extents: [] }));

test('a call is cancelled when its last task is released', () => {
  const leases = new OpenLeases();
  const [slow, other] = [leases.open('slow', batch), leases.open('other', batch)];
  leases.release('slow', 0);
  expect([slow.needed, slow.overtaken.signal.aborted]).toEqual([batch.slice(1), false]);
  leases.release('slow', 1);
  expect([slow.overtaken.signal.aborted, other.overtaken.signal.aborted]).toEqual([true, false]);
});

test('new work waits for the memory of a released task', async () => {
  const leases = new OpenLeases();
  const lease = leases.open('slow', batch);
  const probe = (waiting: Promise<void>) =>
    Promise.race([waiting.then(() => 'free'), setImmediate('taken')]);
  expect(await probe(leases.waitForMemory('slow'))).toBe('free');
  leases.release('slow', 0);
  const waiting = leases.waitForMemory('slow');
  expect(await probe(waiting)).toBe('taken');
  leases.close(lease);
  expect(await probe(waiting)).toBe('free');
});
