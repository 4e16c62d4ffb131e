/**
 * Goal: what a member says of itself is remembered, of itself alone, and never an address that leads
 * elsewhere. Method: the real object between a network that is a list and a false node.
 */

import { expect, test } from 'vitest';
import { madeHello } from '../../cluster-tests/support/network/loopback-nodes.ts';
import { nearLink } from '../../cluster-tests/support/network/near-link.ts';
import type { PeerMessage } from '../../proto/peer/peer-messages.ts';
import type { NetworkListener } from '../ports/index.ts';
import { AddressBook } from './address-book.ts';

function addressBook(reached: string, known: readonly string[] = []) {
  const seen = { said: [] as PeerMessage[], learned: [] as string[][], seeks: 0 };
  let listener: NetworkListener = {};
  const own = ['/ip4/192.168.1.9/tcp/7421'];
  const membership = {
    ...{ self: 'worker', state: { cluster: 'desk', addresses: { desk: known } } },
    learnAddresses: async (_: string, addresses: string[]) => void seen.learned.push(addresses),
  };
  const object = new AddressBook({
    membership: membership as never,
    network: {
      listen: (given: NetworkListener) => {
        listener = given;
        return () => undefined;
      },
      send: (_: string, message: PeerMessage) => seen.said.push(message),
      peers: () => [{ peer: 'desk', role: 'coordinator', ...nearLink, hello: madeHello }],
    } as never,
    node: () => ({
      addressOf: () => reached,
      calledAt: () => reached,
      seek: () => seen.seeks++,
      endSeeking: () => undefined,
    }),
    own: () => own,
    onTrouble: (error) => {
      throw error;
    },
  });
  const desk = { peer: 'desk', role: 'coordinator', hello: madeHello, ...nearLink } as const;
  const hear = (peer: string, addresses: string[]): void =>
    listener.message?.(desk, { kind: 'meet', peer, addresses });
  return { ...seen, seen, object, own, hear, connect: () => listener.connected?.(desk) };
}

test('lists the working address first, and drops addresses of this machine', () => {
  const { learned, hear } = addressBook('/ip4/192.168.1.10/tcp/7421/p2p/desk');
  hear('desk', ['/ip4/172.17.0.2/tcp/7421', '/ip4/127.0.0.1/tcp/7421', 'nonsense']);
  hear('another', ['/ip4/192.168.1.66/tcp/7421']);
  expect(learned).toEqual([['/ip4/192.168.1.10/tcp/7421', '/ip4/172.17.0.2/tcp/7421']]);
});

test('connected members are told the addresses of this machine, and again when they change', () => {
  const { said: output, object, own, connect } = addressBook('/ip4/127.0.0.1/tcp/1');
  object.refresh();
  connect();
  object.refresh();
  const first = output.length;
  own.unshift('/ip4/10.0.0.7/tcp/7421');
  object.refresh();
  object.refresh();
  expect(output.slice(first)).toEqual([{ kind: 'meet', peer: 'worker', addresses: own }]);
});

test('LAN discovery starts only for an unreachable coordinator that had a private address', () => {
  const home = addressBook('', ['/ip4/192.168.1.10/tcp/7421']);
  home.object.unreachable('another');
  expect(home.seen.seeks).toBe(0);
  home.object.unreachable('desk');
  expect(home.seen.seeks).toBe(1);
  const far = addressBook('', ['/ip4/203.0.113.5/tcp/7421', '/ip4/127.0.0.1/tcp/7421']);
  far.object.unreachable('desk');
  expect(far.seen.seeks).toBe(0);
});
