/**
 * Goal: two machines find each other by a key alone, strangers learn nothing, and nobody asks a DHT
 * that the user has not named. Method: real nodes and a DHT of the test's own, all on 127.0.0.1.
 *
 * @module-tag long
 */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import process from 'node:process';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { pullFromPlaced } from '../../../cluster-tests/support/network/dht-nodes.ts';
import { type LocalDht, makeDirectory } from '../../../cluster-tests/support/network/local-dht.ts';
import {
  connected,
  loopbackNode,
  madeIdentities,
  madeKey,
} from '../../../cluster-tests/support/network/loopback-nodes.ts';
import { GUEST_EPOCH } from '../../../proto/peer/peer-messages.ts';
import { callerSeed } from './dht-address.ts';
import { type Dht, type DhtSocket, loadHyperdht } from './hyperdht.ts';
import { Internet, type InternetOptions } from './internet.ts';

const BLOB_BYTES = 50e6;
// Who is let in is connected in about 40 ms.
const REFUSED_MS = 2000;

let directory: LocalDht;
const open: { close(): Promise<void> }[] = [];

beforeAll(async () => {
  directory = await makeDirectory();
});
afterAll(async () => {
  for (const internet of open) await internet.close();
  await directory.remove();
});

function makeInternet(changes: Partial<InternetOptions> = {}): Internet {
  const internet = new Internet({
    ...{ isWanted: true, nodes: [directory.node], isPublicForbidden: true, say: () => undefined },
    ...changes,
  });
  open.push(internet);
  return internet;
}

/** A node that listens at its place alone. */
async function placed(
  identity: Awaited<ReturnType<typeof madeIdentities>>[number],
  members: Awaited<ReturnType<typeof madeIdentities>>,
): ReturnType<typeof loopbackNode> {
  const internet = makeInternet();
  await internet.openFor([]);
  const { listen, transports = [] } = internet.through({
    identity: identity.identity,
    networkKeys: [{ epoch: 1, key: madeKey(1) }],
    listen: ['/ip4/127.0.0.1/tcp/0'],
  });
  return loopbackNode(identity, members, { listen: listen.slice(1), transports });
}

test('two machines connect by key alone, transfer 50 MB intact, and leave nothing open', async () => {
  const pull = { directory: directory.node, blobBytes: BLOB_BYTES, pulls: 1 };
  expect(await pullFromPlaced(pull)).toMatchObject({ isRight: true, losses: 0 });
});

test('two machines connect within two seconds', async () => {
  const times: number[] = [];
  // The best of three: other tests have the processors, too.
  for (let turn = 0; turn < 3; turn++) {
    const pull = { directory: directory.node, blobBytes: 1000, pulls: 1 };
    times.push((await pullFromPlaced(pull)).helloMs);
  }
  console.log(`connected in ${times.map((time) => time.toFixed(0)).join(', ')} ms`);
  expect(Math.min(...times)).toBeLessThan(2000);
});

test('a machine that starts before its DHT is found soon after the DHT is up', async () => {
  const [member] = await madeIdentities(1);
  if (member === undefined) throw new Error('not one');
  const socket = createSocket('udp4').bind(0, '127.0.0.1');
  await once(socket, 'listening');
  const { port } = socket.address();
  socket.close();
  const output: string[] = [];
  const internet = makeInternet({ nodes: [`127.0.0.1:${port}`], say: (text) => output.push(text) });
  await internet.openFor([]);
  const options = { identity: member.identity, networkKeys: [{ epoch: 1, key: madeKey(1) }] };
  const { listen, transports = [] } = internet.through({ ...options, listen: ['none'] });
  const node = await loopbackNode(member, [member], { listen: listen.slice(1), transports });
  expect(output.at(-1)).toContain('the DHT does not answer yet');
  const late = await makeDirectory(port);
  try {
    await vi.waitFor(() => expect(output.at(-1)).toContain('is reachable now'), {
      timeout: 60_000,
    });
  } finally {
    await node.stop();
    await internet.close();
    await late.remove();
  }
});

test('a peer without the network key gets no connection or address, and one with it must be a member', async () => {
  const [member, stranger] = await madeIdentities(2);
  if (member === undefined || stranger === undefined) throw new Error('not two');
  const node = await placed(member, [member]);
  const { hyperdht: Hyperdht } = await loadHyperdht();
  const [host = '', port] = directory.node.split(':');
  const caller = new Hyperdht({
    ...{ bootstrap: [{ host, port: Number(port) }], host: '127.0.0.1' },
    ...{ ephemeral: true, randomPunchInterval: 5000 },
  });
  const [, key = ''] = /\/hole\/([0-9a-f]+)/.exec(node.addresses()[0] ?? '') ?? [];
  const call = (keyPair: ReturnType<typeof Hyperdht.keyPair>): DhtSocket =>
    caller.connect(Buffer.from(key, 'hex'), { keyPair, reusableSocket: false });
  try {
    const refused = call(Hyperdht.keyPair(callerSeed(madeKey(2))));
    const seen: unknown[] = [];
    refused.on('open', () => seen.push('open')).on('error', () => undefined);

    // The same key as members call with, and the Noise inside still knows its peers.
    const internal = await placed(stranger, [member, stranger]);
    internal.keep(member.peer, node.addresses());
    await expect(connected(internal, member.peer, REFUSED_MS)).rejects.toThrow('did not hold');
    expect(node.network.peers()).toEqual([]);
    expect(seen).toEqual([]);
    expect(refused.rawStream?.remoteHost ?? null).toBeNull();
    refused.destroy();
    await internal.stop();
  } finally {
    await caller.destroy();
    await node.stop();
  }
});

test('local addresses are exchanged with members, but not with guests', async () => {
  const [owner, guest, member] = await madeIdentities(3);
  if (owner === undefined || guest === undefined || member === undefined) throw new Error('few');
  const [homeKey, guestKey] = [
    { epoch: 1, key: madeKey(1) },
    { epoch: GUEST_EPOCH, key: madeKey(2) },
  ];
  // Both sides read the addresses of the other with this.
  const { prototype } = createRequire(import.meta.url)('hyperdht/lib/noise-wrap') as {
    prototype: { recv(bytes: Buffer): { addresses4: readonly object[] } };
  };
  const received = vi.spyOn(prototype, 'recv');
  // As behind a router: no machine knows a public address of its own.
  const { hyperdht } = await loadHyperdht();
  vi.spyOn(hyperdht.prototype as Dht, 'remoteAddress').mockReturnValue(null);
  onTestFinished(() => void vi.restoreAllMocks());
  const start = async (self: typeof owner, networkKeys: (typeof homeKey)[], listens: string[]) => {
    const internet = makeInternet();
    await internet.openFor([]);
    const { listen, transports = [] } = internet.through({ ...self, networkKeys, listen: listens });
    const node = await loopbackNode(self, [], {
      ...{ networkKeys, transports, listen: listen.slice(1), ownerOf: () => 'invite' },
      roleOf: (peer) => (peer === guest.peer ? 'guest' : 'worker'),
    });
    onTestFinished(() => node.stop());
    return node;
  };
  const coordinator = await start(owner, [homeKey, guestKey], ['none']);
  const reported = async (self: typeof owner, key: typeof homeKey): Promise<Set<boolean>> => {
    received.mockClear();
    const node = await start(self, [key], []);
    node.keep(owner.peer, coordinator.addresses());
    await connected(node, owner.peer);
    return new Set(received.mock.results.map(({ value }) => value.addresses4.length > 0));
  };
  expect(await reported(guest, guestKey)).toEqual(new Set([false]));
  expect(await reported(member, homeKey)).toEqual(new Set([true]));
});

test('the public DHT is not used when forbidden, and no DHT is used unless needed', async () => {
  expect(process.env['QUANTD_DHT']).toBe('none');
  const output: string[] = [];
  const say = (sentence: string): number => output.push(sentence);
  const forbidden = makeInternet({ nodes: [], say });
  await expect(forbidden.openFor([])).rejects.toMatchObject({ kind: { code: 'QD-8282' } });
  const unwanted = makeInternet({ isWanted: false, nodes: [], say });
  const place = `/hole/${'a'.repeat(64)}`;
  await unwanted.openFor([]);
  await unwanted.openFor(['/ip4/192.168.1.10/tcp/7421', place]);
  expect(output).toEqual([]);
  // Where no other address leads it is needed, and that is said.
  await expect(unwanted.openFor([place])).rejects.toMatchObject({ kind: { code: 'QD-8282' } });
  await unwanted.openFor([`/ip4/127.0.0.1/udp/${directory.node.split(':')[1]}${place}`]);
  expect(output).toEqual([expect.stringContaining(`the DHT at ${directory.node}`)]);
});
