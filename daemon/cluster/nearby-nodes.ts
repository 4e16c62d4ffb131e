/**
 * The node of a machine that waits for an invite, and the node that looks for such machines.
 *
 *   openLobby ── mDNS, a key that everybody knows ──▶ openBrowser
 *
 * Neither belongs to a cluster: both have a single protocol, for non-members.
 */

import type { PeerNode } from '../adapters/network/peer-node.ts';
import type { Sha256 } from '../core/ids/unit-id.ts';
import {
  LOBBY_PHRASE,
  LOBBY_SERVICE,
  type Lobby,
  OFFER_PROTOCOL,
} from '../roles/membership/lobby.ts';
import type { Nearby } from '../roles/membership/nearby.ts';
import type { NodeBasis, StartNode } from './cluster-node.ts';

interface BellOptions {
  readonly startNode: StartNode;
  readonly basis: NodeBasis;
  readonly sha256: Sha256;
  /** Derived from words that both owners know; undefined in a local network, where anyone may offer. */
  readonly key?: Uint8Array;
}

/** Announces this machine, and answers everybody who connects. */
export async function openLobby(
  options: BellOptions,
  listen: readonly string[],
  lobby: Lobby,
): Promise<PeerNode> {
  const node = await startBell(options, listen, true);
  node.answer(OFFER_PROTOCOL, 'strangers', async (from, request) => lobby.answer(from, request));
  return node;
}

/** Looks for machines that wait; it opens no port. */
export async function openBrowser(
  options: BellOptions,
  makeNearby: (ask: (...asked: AskParameters) => Promise<Uint8Array>) => Nearby,
): Promise<{ nearby: Nearby; close(): Promise<void> }> {
  const node = await startBell(options, [], false);
  const nearby = makeNearby((target, request, signal) =>
    node.ask(target, OFFER_PROTOCOL, request, signal),
  );
  node.onDiscovered((peer, addresses) => nearby.discovered(peer, addresses));
  return {
    nearby,
    close: async () => {
      nearby.close();
      await node.stop();
    },
  };
}

type AskParameters = [
  target: Parameters<PeerNode['ask']>[0],
  request: Uint8Array,
  signal: AbortSignal,
];

function startBell(
  { startNode, basis, sha256, key: own }: BellOptions,
  listen: readonly string[],
  admits: boolean,
): Promise<PeerNode> {
  const key = own ?? sha256(new TextEncoder().encode(LOBBY_PHRASE));
  return startNode({
    ...basis,
    networkKeys: [{ epoch: 0, key }],
    listen,
    mdns: own === undefined,
    serviceTag: LOBBY_SERVICE,
    roleOf: () => undefined,
    admitsStrangers: () => admits,
  });
}
