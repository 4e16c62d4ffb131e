/** Goal: a machine that opens a way for somebody else is called again, and one that cannot be reached is not. */

import { EventEmitter } from 'node:events';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { HolePunches } from './hole-punches.ts';
import type { DhtSocket } from './hyperdht.ts';

beforeEach(() => {
  vi.useFakeTimers();
});
afterEach(() => {
  vi.useRealTimers();
});

/** Calls of which each ends as `ends` says, a tenth of a second after it began. */
function makeCalls(ends: readonly ('busy' | 'shut' | 'open')[]): {
  punches: HolePunches;
  count(): number;
} {
  let count = 0;
  const connect = (_: string, __: boolean, onBegun: () => void): DhtSocket => {
    const socket = Object.assign(new EventEmitter(), { destroy: () => undefined });
    const end = ends[count++];
    if (end === 'busy') onBegun();
    setTimeout(() => {
      if (end === 'open') socket.emit('open');
      else socket.emit('error', new Error(end));
    }, 100);
    return socket as unknown as DhtSocket;
  };
  return { punches: new HolePunches({ connect, known: new Set() }), count: () => count };
}

test('retries a busy peer until it is available', async () => {
  const { punches, count } = makeCalls(['busy', 'busy', 'open']);
  const taken = punches.take('a place', new AbortController().signal);
  await vi.advanceTimersByTimeAsync(20_000);
  await expect(taken).resolves.toBeDefined();
  expect(count()).toBe(3);
});

test('fails immediately if the routers make hole punching impossible', async () => {
  const { punches, count } = makeCalls(['shut', 'open']);
  const taken = punches.take('a place', new AbortController().signal);
  const refused = expect(taken).rejects.toThrow('shut');
  await vi.advanceTimersByTimeAsync(200);
  await refused;
  expect(count()).toBe(1);
});
