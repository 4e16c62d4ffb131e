/** Goal: only a hub that sends nothing at all is announced, once. Method: fake timers. */

import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { HubWaits } from './hub-waits.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function open() {
  const kinds: unknown[] = [];
  const waits = new HubWaits(
    (_, kind) => kinds.push(kind),
    () => false,
  );
  const leave = waits.enter();
  void waits.watch(new Promise(() => undefined));
  return { kinds, waits, leave };
}

test('one silent connection is no wait while another carries data', async () => {
  const { kinds, waits } = open();
  for (let seconds = 0; seconds < 60; seconds += 5) {
    await waits.watch(Promise.resolve());
    vi.advanceTimersByTime(5000);
  }
  expect(kinds).toEqual([]);
  vi.advanceTimersByTime(60_000);
  waits.recover();
  waits.recover();
  expect(kinds).toEqual(['outage', 'recovery']);
});

test('a wait ends with the last request, even if that has failed', () => {
  const { kinds, leave } = open();
  vi.advanceTimersByTime(60_000);
  leave();
  expect(kinds).toEqual(['outage', 'recovery']);
});
