import { afterEach, expect, test } from 'vitest';
import {
  connected,
  loopbackNode,
  madeIdentities,
  until,
} from '../../../cluster-tests/support/network/loopback-nodes.ts';
import type { MemberRole, PeerId, SumsHeld } from '../../../proto/peer/peer-messages.ts';
import type { PeerNode } from './peer-node.ts';

const nodes: PeerNode[] = [];
afterEach(async () => {
  await Promise.all(nodes.splice(0).map((each) => each.stop()));
});

const sumsOf = (layer: number): SumsHeld => ({
  kind: 'sums-held',
  run: 'ab'.repeat(16),
  layer,
  group: 2,
  leftOut: [],
  digest: new Uint8Array(32).fill(7),
});

// Goal: a hint reaches members that are not neighbours, and what a peer that left the cluster
// says is dropped even where a member still passes it on. Method: three nodes in a row.
test('members relay hints, and hints from revoked members are ignored', async () => {
  const ids = await madeIdentities(3);
  const [a, b, c] = ids;
  if (!a || !b || !c) throw new Error('three identities');
  const revoked = new Set<PeerId>();
  const roleOf = (peer: PeerId): MemberRole | undefined =>
    revoked.has(peer) ? undefined : 'worker';
  const first = await loopbackNode(a, ids);
  const middle = await loopbackNode(b, ids);
  const last = await loopbackNode(c, ids, { roleOf });
  nodes.push(first, middle, last);
  first.keep(b.peer, middle.addresses());
  last.keep(b.peer, middle.addresses());
  await connected(first, b.peer);
  await connected(last, b.peer);

  const heard: string[] = [];
  const stop = last.network.listen({
    hint: (from, { layer }) => heard.push(`${from} hint ${layer}`),
  });

  // Gossip may be lost while the mesh is being built: said until it is heard.
  let count = 0;
  const say = setInterval(() => first.network.hint(sumsOf(count++)), 50);
  await until(() => heard.length > 0);
  expect(heard[0]).toMatch(new RegExp(`^${a.peer} hint \\d+$`));

  revoked.add(a.peer);
  const before = heard.length;
  const passedOn: string[] = [];
  middle.network.listen({ hint: (from) => passedOn.push(from) });
  await until(() => passedOn.length > 5);
  clearInterval(say);
  expect(heard).toHaveLength(before);

  middle.network.hint(sumsOf(0));
  await until(() => heard.at(-1) === `${b.peer} hint 0`);
  stop();
});
// Goal: a hint reaches members as a message, and noise on its topic reaches nobody.
test('a valid hint is delivered, and one beyond the protocol limits is dropped', async () => {
  const ids = await madeIdentities(2);
  const [a, b] = ids;
  if (!a || !b) throw new Error('two identities');
  const first = await loopbackNode(a, ids);
  const second = await loopbackNode(b, ids);
  nodes.push(first, second);
  first.keep(b.peer, second.addresses());
  await connected(first, b.peer);
  const heard: [PeerId, SumsHeld][] = [];
  first.network.listen({ hint: () => undefined });
  second.network.listen({ hint: (from, message) => heard.push([from, message]) });
  const message = sumsOf(3);
  const say = setInterval(() => {
    // Beyond the limits of peer.proto.
    first.network.hint(sumsOf(5000));
    first.network.hint(message);
  }, 50);
  await until(() => heard.length > 0);
  clearInterval(say);
  expect(heard[0]).toEqual([a.peer, message]);
});
