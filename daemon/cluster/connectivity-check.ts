/**
 * Tests the connection to each member in both directions, for `quantd doctor`.
 *
 *   a dial to its port, a small request and a large one, multicast ──▶ LinkCheck
 *
 * A machine dials only addresses that it has stored for a member, never any that a request names. Read next:
 * docs/internals/membership-format.md, which has the bytes.
 */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { BlockList, connect } from 'node:net';
import { networkInterfaces } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import type { LinkCheck, MemberView } from '../../proto/reports/cluster.ts';
import type { PeerNode } from '../adapters/network/peer-node.ts';
import type { Membership } from '../roles/membership/membership.ts';
import { hostOf, isLoopback, isPrivate } from './listen-addresses.ts';

const PROTOCOL = '/quantd/checkup/1';
const WAYS = ['untried', 'open', 'blocked'] as const;
const ANSWER_BYTES = 10;
// More than a jumbo frame.
const LARGE_BYTES = 16 * 1024;
// TCP repeats a lost first packet after a second.
const CALL_MS_MAX = 1500;
const SMALL_MS_MAX = 3000;
const LARGE_MS_MAX = 2000;
const MDNS = { group: '224.0.0.251', port: 5353, queries: 4, pauseMs: 400 };

export function answerCheckups(node: PeerNode, membership: Membership): void {
  node.answer(PROTOCOL, 'members', async (from, request) => {
    if (request.length > 1) return request;
    const answer = Buffer.alloc(ANSWER_BYTES);
    answer[0] = Number(acceptsConnections(node));
    answer[1] = WAYS.indexOf(
      await call(request[0] === 1 ? addressesOf(from, node, membership) : []),
    );
    answer.writeBigUInt64BE(BigInt(Date.now()), 2);
    return answer;
  });
}

/** @param serviceTag the cluster's name in mDNS */
export function checkLinks(
  members: readonly MemberView[],
  node: PeerNode,
  membership: Membership,
  serviceTag: string,
): Promise<LinkCheck[]> {
  const others = members
    .filter(({ isSelf }) => !isSelf)
    .map((member) => ({ ...member, addresses: addressesOf(member.peer, node, membership) }));
  const near = others.filter(({ isConnected, addresses }) => isConnected && addresses.some(isNear));
  const unheard = unheardOf(new Set(near.map(({ peer }) => peer)), serviceTag);
  return Promise.all(
    others.map(async (member): Promise<LinkCheck> => {
      const { peer, addresses, isConnected } = member;
      const [there, asked] = await Promise.all([call(addresses), isConnected && ask(peer, node)]);
      const isHeard = near.includes(member) ? !(await unheard).has(peer) : undefined;
      return { peer, addresses, there, isHeard, ...asked };
    }),
  );
}

const isTcp = (address: string): boolean => /^\/ip[46]\/[^/]+\/tcp\/\d+/.test(address);

function acceptsConnections(node: PeerNode): boolean {
  return node.addresses().some((address) => isTcp(address) && !isLoopback(address));
}

/** Those for TCP; none for a member on another network, whose private addresses mean nothing here. */
function addressesOf(peer: string, node: PeerNode, { state }: Membership): string[] {
  const connected = node.addressOf(peer);
  if (connected !== undefined && !isTcp(connected)) return [];
  return (state?.addresses[peer] ?? []).filter(isTcp);
}

async function call(addresses: readonly string[]): Promise<LinkCheck['there']> {
  if (addresses.length === 0) return 'untried';
  const calls = addresses.map(async (address) => {
    const socket = connect(Number(address.split('/')[4]), hostOf(address));
    try {
      await once(socket, 'connect', { signal: AbortSignal.timeout(CALL_MS_MAX) });
    } finally {
      socket.destroy();
    }
  });
  return Promise.any(calls).then(
    () => 'open',
    () => 'blocked',
  );
}

async function ask(peer: string, node: PeerNode): Promise<Partial<LinkCheck>> {
  const send = (request: Uint8Array, ms: number): Promise<Buffer | undefined> =>
    node.ask({ peer, addresses: [] }, PROTOCOL, request, AbortSignal.timeout(ms)).then(
      (answer) => Buffer.from(answer),
      () => undefined,
    );
  const answer = await send(Uint8Array.of(Number(acceptsConnections(node))), SMALL_MS_MAX);
  if (answer?.length !== ANSWER_BYTES) return { passes: 'nothing', isHeard: undefined };
  return {
    // Its stored addresses are those of an earlier start.
    ...(answer[0] === 0 && { there: 'untried', isHeard: undefined }),
    back: WAYS[answer.readUInt8(1)],
    aheadSeconds: (Number(answer.readBigUInt64BE(2)) - Date.now()) / 1000,
    passes: (await send(new Uint8Array(LARGE_BYTES), LARGE_MS_MAX)) === undefined ? 'small' : 'all',
  };
}

/** Whether the address is in a private network of this machine, where mDNS should find it. */
function isNear(address: string): boolean {
  const subnets = new BlockList();
  for (const own of Object.values(networkInterfaces()).flat()) {
    if (own?.family !== 'IPv4' || own.cidr === null) continue;
    subnets.addSubnet(own.address, Number(own.cidr.split('/')[1]));
  }
  return isPrivate(hostOf(address)) && subnets.check(hostOf(address));
}

/** Asks for the cluster by mDNS, and takes those that answer out of `peers`. */
async function unheardOf(peers: Set<string>, serviceTag: string): Promise<ReadonlySet<string>> {
  if (peers.size === 0) return peers;
  const name = serviceTag.split('.').flatMap((label) => [label.length, ...Buffer.from(label)]);
  // A header with one question; the name; type PTR, class IN.
  const query = Uint8Array.of(0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, ...name, 0, 0, 12, 0, 1);
  const socket = createSocket({ type: 'udp4', reuseAddr: true }, (packet) => {
    for (const peer of peers) if (packet.includes(peer)) peers.delete(peer);
  });
  socket.on('error', () => undefined);
  try {
    await once(socket.bind(MDNS.port), 'listening');
    socket.addMembership(MDNS.group);
    for (let sent = 0; sent < MDNS.queries && peers.size > 0; sent++) {
      socket.send(query, MDNS.port, MDNS.group);
      await delay(MDNS.pauseMs);
    }
  } catch {
    // Without the port or a route nobody is heard.
  } finally {
    socket.close();
  }
  return peers;
}
