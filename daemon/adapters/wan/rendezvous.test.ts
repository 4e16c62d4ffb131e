/**
 * Goal: who waits with words is heard by who has told them, and by nobody else who sees where they meet.
 * Method: a DHT of the test's own, in which a stranger announces itself at the same topic.
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalDht, makeDirectory } from '../../../cluster-tests/support/network/local-dht.ts';
import { topicOf } from './dht-address.ts';
import { type Dht, type DhtSocket, loadHyperdht } from './hyperdht.ts';
import { announceAddress, expectOthers } from './rendezvous.ts';

const key = new Uint8Array(32).fill(7);
const PLACE = `/hole/${'a'.repeat(64)}`;

let directory: LocalDht;
beforeAll(async () => {
  directory = await makeDirectory();
});
afterAll(() => directory.remove());

test('the rendezvous finds the announcing peer, and does not dial a stranger on the same topic', async () => {
  const { hyperdht, hyperswarm } = await loadHyperdht();
  const [host = '', port] = directory.node.split(':');
  const open = (): Dht =>
    new hyperdht({
      ...{ bootstrap: [{ host, port: Number(port) }], host: '127.0.0.1' },
      ...{ ephemeral: true, randomPunchInterval: 5000 },
    });
  const called: unknown[] = [];
  const firewall = (caller: Buffer): boolean => called.push(caller) === 0;
  const stranger = new hyperswarm({
    ...{ dht: open(), keyPair: hyperdht.keyPair(new Uint8Array(32).fill(1)), firewall },
  });
  stranger.on('connection', (socket: DhtSocket) => socket.on('error', () => undefined));
  const parts = { hyperdht, hyperswarm, key };
  const ends = [(): Promise<void> => stranger.destroy({ force: true })];
  try {
    const found = new Promise((resolve) => {
      ends.push(expectOthers({ ...parts, directory: open() }, (...all) => resolve(all)));
    });
    await stranger.join(Buffer.from(topicOf(key)), { server: true, client: false }).refresh();
    ends.push(announceAddress({ ...parts, directory: open() }, 'somebody', PLACE));
    expect(await found).toEqual(['somebody', PLACE]);
    expect(called).toEqual([]);
  } finally {
    await Promise.all(ends.map((end) => end()));
  }
});
