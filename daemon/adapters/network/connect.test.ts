/** @module-tag long */

import { createConnection } from 'node:net';
import { noise } from '@chainsafe/libp2p-noise';
import { afterEach, describe, expect, test } from 'vitest';
import {
  connected,
  dialableOf,
  type Identity,
  loopbackNode,
  madeHello,
  madeIdentities,
  madeKey,
  rawPeer,
  until,
} from '../../../cluster-tests/support/network/loopback-nodes.ts';
import type { MemberRole, PeerId, PeerMessage } from '../../../proto/peer/peer-messages.ts';
import type { ConnectedPeer } from '../../ports/index.ts';
import { keyedHandshakes } from './libp2p-node.ts';
import type { PeerNode } from './peer-node.ts';

const cleanups: (() => Promise<void>)[] = [];
afterEach(async () => {
  await Promise.all(cleanups.splice(0).map((cleanup) => cleanup()));
});
async function node(...parameters: Parameters<typeof loopbackNode>): Promise<PeerNode> {
  const made = await loopbackNode(...parameters);
  cleanups.push(() => made.stop());
  return made;
}
async function raw(...parameters: Parameters<typeof rawPeer>): ReturnType<typeof rawPeer> {
  const made = await rawPeer(...parameters);
  cleanups.push(async () => made.stop());
  return made;
}

async function pair(): Promise<[Identity, Identity]> {
  const [a, b] = await madeIdentities(2);
  if (!a || !b) throw new Error('two identities');
  return [a, b];
}

const pause = (milliseconds: number): Promise<void> =>
  new Promise((resolve) => setTimeout(resolve, milliseconds));

/** Sees whoever connects, and what is said. */
function ears({ network }: PeerNode): { came: PeerId[]; went: PeerId[]; heard: PeerMessage[] } {
  const seen = { came: [] as PeerId[], went: [] as PeerId[], heard: [] as PeerMessage[] };
  network.listen({
    connected: ({ peer }) => seen.came.push(peer),
    disconnected: (peer) => seen.went.push(peer),
    message: (_, message) => seen.heard.push(message),
  });
  return seen;
}

describe('members of one network', () => {
  test('connect, whoever dials, and say hello once', async () => {
    const [a, b] = await pair();
    const first = await node(a, [a, b], { hello: { ...madeHello, name: 'first' } });
    const second = await node(b, [a, b], { roleOf: () => 'coordinator' });
    const seen: ConnectedPeer[] = [];
    second.network.listen({ connected: (peer) => seen.push(peer) });
    second.keep(a.peer, first.addresses());
    await connected(first, b.peer);
    await connected(second, a.peer);
    const [hello, link] = [{ ...madeHello, name: 'first' }, expect.any(Function)];
    expect(seen).toEqual([{ peer: a.peer, role: 'coordinator', hello, isFar: false, link }]);
    const late: PeerId[] = [];
    second.network.listen({ connected: ({ peer }) => late.push(peer) });
    expect(late).toEqual([a.peer]);
    expect(first.epochOf(b.peer)).toBe(1);
  });

  test('share one link when both dial at once', async () => {
    const [a, b] = await pair();
    const first = await node(a, [a, b]);
    const second = await node(b, [a, b]);
    const one = ears(first);
    first.keep(b.peer, second.addresses());
    second.keep(a.peer, first.addresses());
    await connected(first, b.peer);
    await connected(second, a.peer);
    await pause(1200);
    expect(one.came).toEqual([b.peer]);
    expect(one.went).toEqual([]);
  });

  // Who opens the link is decided by the ids: the copy may be either.
  test('a duplicate of a member is told why it is refused, and the original stays connected', async () => {
    const [a, b] = await pair();
    const copied = async (one: Identity, member: Identity): Promise<void> => {
      const twins: string[] = [];
      const why: string[] = [];
      const first = await node(one, [a, b], { onDuplicate: (peer) => twins.push(peer) });
      const second = await node(member, [a, b]);
      const seen = ears(first);
      second.keep(one.peer, first.addresses());
      await connected(first, member.peer);
      const copy = await node(member, [a, b], { onRefused: (_, because) => why.push(because) });
      const unheard = ears(copy);
      copy.keep(one.peer, first.addresses());
      await until(() => why.length > 0 && twins.length > 0);
      expect(why[0]).toContain('the same identity as the one at 127.0.0.1');
      expect(twins).toEqual([member.peer]);
      await pause(700);
      expect([seen.came, seen.went]).toEqual([[member.peer], []]);
      expect(unheard.came).toEqual([]);
    };
    await Promise.all([copied(a, b), copied(b, a)]);
  });

  test('receive messages in order, in both directions', async () => {
    const [a, b] = await pair();
    const first = await node(a, [a, b]);
    const second = await node(b, [a, b]);
    const one = ears(first);
    const two = ears(second);
    first.keep(b.peer, second.addresses());
    await connected(first, b.peer);
    await connected(second, a.peer);
    for (let task = 0; task < 2000; task++) {
      first.network.send(b.peer, { kind: 'release', id: task });
      second.network.send(a.peer, { kind: 'release', id: task + 1 });
    }
    await until(() => one.heard.length === 2000 && two.heard.length === 2000);
    expect(two.heard).toEqual(
      Array.from({ length: 2000 }, (_, task) => ({ kind: 'release', id: task })),
    );
    expect(one.heard.at(-1)).toEqual({ kind: 'release', id: 2000 });
  });

  test('a message to an offline peer is dropped', async () => {
    const [a, b] = await pair();
    const first = await node(a, [a, b]);
    first.network.send(b.peer, { kind: 'release', id: 0 });
    expect(first.network.peers()).toEqual([]);
  });

  test('find each other again after one was restarted on its port', async () => {
    const [a, b] = await pair();
    const first = await node(a, [a, b]);
    const second = await loopbackNode(b, [a, b]);
    const one = ears(first);
    first.keep(b.peer, second.addresses());
    await connected(first, b.peer);
    const port = second.addresses()[0]?.split('/')[4];
    await second.stop();
    await until(() => one.went.length === 1);
    expect(first.network.peers()).toEqual([]);
    await node(b, [a, b], { listen: [`/ip4/127.0.0.1/tcp/${port}`] });
    await connected(first, b.peer);
    expect(one.came).toEqual([b.peer, b.peer]);
  });

  test('an unresponsive address does not block a working one', async () => {
    const [a, b] = await pair();
    const first = await node(a, [a, b]);
    const second = await node(b, [a, b]);
    first.keep(b.peer, ['/ip4/127.0.0.1/tcp/1']);
    await pause(50);
    first.keep(b.peer, second.addresses());
    await connected(first, b.peer);
  });

  test('a forgotten peer is disconnected and no longer dialled', async () => {
    const [a, b] = await pair();
    const members = new Set([a.peer, b.peer]);
    const roleOf = (peer: PeerId): MemberRole | undefined =>
      members.has(peer) ? 'worker' : undefined;
    const first = await node(a, [], { roleOf });
    const second = await node(b, [a, b]);
    first.keep(b.peer, second.addresses());
    await connected(second, a.peer);
    members.delete(b.peer);
    first.forget(b.peer);
    await until(() => second.network.peers().length === 0);
    await pause(800);
    expect(second.network.peers()).toEqual([]);
    expect(first.network.peers()).toEqual([]);
  });

  test('a machine that left the cluster is disconnected within one heartbeat', async () => {
    const [a, b] = await pair();
    const members = new Set([a.peer, b.peer]);
    const first = await node(a, [], {
      roleOf: (peer) => (members.has(peer) ? 'worker' : undefined),
    });
    const second = await node(b, [a, b]);
    first.keep(b.peer, second.addresses());
    await connected(second, a.peer);
    const one = ears(first);
    members.delete(b.peer);
    second.network.send(a.peer, { kind: 'release', id: 0 });
    await until(() => first.network.peers().length === 0, 3000);
    expect(one.heard).toEqual([]);
  });
});

describe('network key rotation', () => {
  const older = { epoch: 1, key: madeKey(1) };
  const newer = { epoch: 2, key: madeKey(2) };

  test.each([
    ['both have the new key', [newer, older], [newer, older], 2],
    ['one missed the rotation', [newer, older], [older], 1],
    ['the other missed the rotation', [older], [newer, older], 1],
  ])('%s', async (_, keysOfFirst, keysOfSecond, epoch) => {
    const [a, b] = await pair();
    const first = await node(a, [a, b], { networkKeys: keysOfFirst });
    const second = await node(b, [a, b], { networkKeys: keysOfSecond });
    first.keep(b.peer, second.addresses());
    await connected(first, b.peer);
    await connected(second, a.peer);
    expect(first.epochOf(b.peer)).toBe(epoch);
    expect(second.epochOf(a.peer)).toBe(epoch);
  });
});

describe('access control', () => {
  /** The name of the handshake that the nodes offer. */
  const [offered] = [...keyedHandshakes([{ epoch: 1, key: madeKey(1) }]).epochs.keys()];
  if (offered === undefined) throw new Error('a key has a name');

  /** Tells whether `dial` got a connection that lives. */
  async function gotIn(
    target: PeerNode,
    dialler: Awaited<ReturnType<typeof rawPeer>>,
  ): Promise<boolean> {
    try {
      await dialler.dial(dialableOf(target));
    } catch {
      return false;
    }
    await pause(300);
    return dialler.getConnections().length > 0;
  }

  test('admits a member with the key (control case)', async () => {
    const [a, b] = await pair();
    const target = await node(b, [a, b]);
    expect(await gotIn(target, await raw(a))).toBe(true);
  });

  test('rejects a member with the wrong key', async () => {
    const [a, b] = await pair();
    const target = await node(b, [a, b]);
    const seen = ears(target);
    const other = await node(a, [a, b], { networkKeys: [{ epoch: 1, key: madeKey(9) }] });
    other.keep(b.peer, target.addresses());
    await pause(700);
    expect(seen.came).toEqual([]);
    expect(other.network.peers()).toEqual([]);
    // Even under the name of the right protocol.
    const right = await raw(a, {
      connectionEncrypters: [
        (components) =>
          Object.assign(noise({ prologueBytes: madeKey(9) })(components), {
            protocol: offered,
          }),
      ],
    });
    expect(await gotIn(target, right)).toBe(false);
  });

  test('rejects a peer that uses standard protocols without the key', async () => {
    const [a, b] = await pair();
    const target = await node(b, [a, b]);
    expect(await gotIn(target, await raw(a, { connectionEncrypters: [noise()] }))).toBe(false);
  });

  test('rejects an unknown peer that has the key', async () => {
    const [a, b] = await pair();
    const target = await node(b, [b]);
    const seen = ears(target);
    expect(await gotIn(target, await raw(a))).toBe(false);
    expect(seen.came).toEqual([]);
  });

  test.each(['/noise', '/tls/1.0.0', '/plaintext/2.0.0'])('%s is not offered', async (name) => {
    const [a, b] = await pair();
    const target = await node(b, [a, b]);
    const output = await negotiate(target, name);
    expect(output).toContain('na\n');
    expect(output).not.toContain(`${name}\n`);
  });

  test('the keyed handshake is offered (control case)', async () => {
    const [a, b] = await pair();
    expect(await negotiate(await node(b, [a, b]), offered)).toContain(`${offered}\n`);
  });

  /** What the node says to a plain socket that asks for one way to encrypt. */
  async function negotiate(target: PeerNode, protocol: string): Promise<string> {
    const port = Number(target.addresses()[0]?.split('/')[4]);
    const socket = createConnection(port, '127.0.0.1');
    const line = (text: string): Buffer =>
      Buffer.concat([Buffer.of(text.length + 1), Buffer.from(`${text}\n`)]);
    socket.write(Buffer.concat([line('/multistream/1.0.0'), line(protocol)]));
    const parts: Buffer[] = [];
    socket.on('data', (part: Buffer) => parts.push(part));
    await pause(200);
    socket.destroy();
    return Buffer.concat(parts).toString('latin1');
  }
});

describe('incompatible builds', () => {
  test.each([
    [
      'version',
      { version: '0.2.0', commit: '3ed4e69' },
      'it runs quantd 0.2.0 (3ed4e69), this is 0.1.0; upgrade this machine: quantd upgrade on a member, or quantd up --lan on the newer one prints the line that installs it; in a checkout: git fetch && git checkout 3ed4e69 && npm run setup',
    ],
    ['contract', { contract: 'det-2' }, 'its numerics contract is det-2, ours is det-1'],
    [
      'arithmetic',
      { selfTests: 'ab'.repeat(32), commit: '4395d0c' },
      'it runs quantd 0.1.0 (4395d0c), this is 0.1.0, and they compute different numbers; run one build on both, in each checkout of quantd: git pull && npm run setup',
    ],
  ])('%s', async (_, change, sentence) => {
    const [a, b] = await pair();
    const refusals: string[] = [];
    const first = await node(a, [a, b], {
      onRefused: (peer, why) => refusals.push(`${peer} ${why}`),
    });
    const otherRefusals: string[] = [];
    const second = await node(b, [a, b], {
      hello: { ...madeHello, ...change },
      onRefused: (peer) => otherRefusals.push(peer),
    });
    first.keep(b.peer, second.addresses());
    await until(() => refusals.length > 0 && otherRefusals.length > 0);
    expect(refusals[0]).toBe(`${b.peer} ${sentence}`);
    expect(otherRefusals[0]).toBe(a.peer);
    await pause(700);
    expect(first.network.peers()).toEqual([]);
    expect(second.network.peers()).toEqual([]);
  });
});

test('a port in use gives an error with its address', async () => {
  const [a, b] = await pair();
  const first = await node(a, [a, b]);
  const port = first.addresses()[0]?.split('/')[4];
  const second = loopbackNode(b, [a, b], { listen: [`/ip4/127.0.0.1/tcp/${port}`] });
  await expect(second).rejects.toThrow('QD-8120');
  const why = `EADDRINUSE: address already in use 127.0.0.1:${port}`;
  await expect(second).rejects.toMatchObject({ detail: { why } });
});

test('rejects an invalid identity', async () => {
  const [a] = await pair();
  await expect(loopbackNode({ ...a, identity: new Uint8Array(5) }, [])).rejects.toThrow('QD-8125');
});
