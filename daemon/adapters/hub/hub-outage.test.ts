/** Goal: a run waits for a hub that is down. Method: work that fails until a fake clock reaches a time. */

import { expect, test } from 'vitest';
import { Outage } from './hub-outage.ts';
import { HubTransport } from './hub-transport.ts';

const HOUR_MS = 3_600_000;

function downFor(outageMs: number, stop = new AbortController()) {
  let nowMs = 0;
  const notices: string[] = [];
  const transport = new HubTransport({
    url: new URL('http://127.0.0.1'),
    repository: 'org/name',
    wait: async (milliseconds, signal) => {
      signal?.throwIfAborted();
      nowMs += milliseconds;
    },
  });
  transport.waitOut(new Outage((text) => notices.push(text), stop.signal));
  const work = async (): Promise<string> => {
    if (nowMs < outageMs) throw new TypeError('fetch failed');
    return 'data';
  };
  return { notices, request: () => transport.persist(work, undefined) };
}

test('requests outlast an outage of an hour, with one notice at each end', async () => {
  const { request, notices } = downFor(HOUR_MS);
  expect(await Promise.all([request(), request()])).toEqual(['data', 'data']);
  expect(notices).toEqual([expect.stringMatching(/^waiting/), expect.stringMatching(/is back/)]);
});

test('gives up after two hours', async () => {
  await expect(downFor(3 * HOUR_MS).request()).rejects.toThrow(/QD-2507.*after 2 hours/);
});

test('an interruption ends the wait', async () => {
  const stop = new AbortController();
  const waiting = downFor(HOUR_MS, stop).request();
  stop.abort(new Error('interrupted'));
  await expect(waiting).rejects.toThrow('interrupted');
});
