/** Goal: a machine that is about to connect is waited for, and one that is away not for long. */

import { expect, test } from 'vitest';
import type { ConnectedPeer } from '../../ports/index.ts';
import { waitForPeers } from './wait-for-peers.ts';

/** Each peer is here from its time on. */
function world(peers: Readonly<Record<string, number>>) {
  const time = { ms: 0 };
  const network = {
    peers: () =>
      Object.entries(peers).flatMap(([peer, fromMs]) =>
        time.ms >= fromMs ? [{ peer } as ConnectedPeer] : [],
      ),
  };
  const after = (ms: number, work: () => void): (() => void) => {
    time.ms += ms;
    work();
    return () => undefined;
  };
  return { time, ports: { network, clock: { after } } };
}

test.each([
  [['a'], ['a'], 0],
  [['a', 'b'], ['a', 'b'], 2000],
  [['a', 'b', 'c'], ['a', 'b'], 5000],
  [[], [], 0],
])('waiting for peers %j returns %j after %i ms', async (wanted, here, ms) => {
  const { time, ports } = world({ a: 0, b: 2000, c: 60_000 });
  expect([...(await waitForPeers(wanted, ports, undefined))]).toEqual(here);
  expect(time.ms).toBe(ms);
});

test('an abort ends the wait for peers', async () => {
  const { ports } = world({});
  const signal = AbortSignal.abort(new Error('enough'));
  await expect(waitForPeers(['a'], ports, signal)).rejects.toThrow('enough');
});
