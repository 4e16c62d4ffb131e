/**
 * Goal: however many guests call, the trusted cluster gets in, and a guest learns no address from the node.
 *
 * @module-tag long
 */

import { setTimeout as delay } from 'node:timers/promises';
import { expect, test } from 'vitest';
import {
  connected,
  dialableOf,
  type Identity,
  loopbackNode,
  madeIdentities,
  madeKey,
  rawPeer,
} from '../../../cluster-tests/support/network/loopback-nodes.ts';
import { keyedHandshakes } from './libp2p-node.ts';

// A node takes five connections a second from one address.
const CALL_MS = 250;

test('joining peers and each guest owner have separate connection limits', async () => {
  const [nas, encoder, guest, stranger] = (await madeIdentities(4)) as [
    Identity,
    Identity,
    Identity,
    Identity,
  ];
  const guestKey = { epoch: 0, key: madeKey(2) };
  const roles = new Map([
    [encoder.peer, 'worker'],
    [guest.peer, 'guest'],
  ] as const);
  const node = await loopbackNode(nas, [], {
    networkKeys: [{ epoch: 1, key: madeKey(1) }, guestKey],
    roleOf: (peer) => roles.get(peer),
    ownerOf: (peer) => (peer === guest.peer ? 'forum' : undefined),
    admitsStrangers: () => true,
  });
  const connectionEncrypters = keyedHandshakes([guestKey]).encrypters;
  const [known, joiner] = [
    await rawPeer(guest, { connectionEncrypters }),
    await rawPeer(stranger, { connectionEncrypters }),
  ];
  const home = await loopbackNode(encoder, [nas]);
  try {
    for (const [caller, calls, places] of [
      [joiner, 10, 8],
      [known, 18, 16],
    ] as const) {
      for (let call = 0; call < calls; call++) {
        await caller.dial(dialableOf(node), { force: true }).catch(() => undefined);
        await delay(CALL_MS);
      }
      await expect.poll(() => caller.getConnections().length).toBe(places);
    }
    const asked = known.getConnections().at(-1)?.newStream('/ipfs/id/1.0.0');
    const reported = asked?.then(async (stream) => {
      for await (const _ of stream) return true;
      return false;
    });
    expect(await reported?.catch(() => false)).toBe(false);
    home.keep(nas.peer, node.addresses());
    await connected(home, nas.peer);
  } finally {
    await Promise.all([node, known, joiner, home].map(async (each) => each.stop()));
  }
});
