/**
 * Starts, stops and restarts the peer node as membership changes.
 *
 *   membership ──▶ settle ──▶ start, stop, or restart with a new key; add and remove members
 *
 * Changes follow each other; the network that the roles see stays the same object.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { FaultError } from '../../proto/fault.ts';
import { GUEST_EPOCH } from '../../proto/peer/peer-messages.ts';
import type { Answerer, NodeOptions, PeerNode } from '../adapters/network/peer-node.ts';
import type { ClusterState, NetworkKey } from '../core/membership/cluster-state.ts';
import { clusterFaults } from '../core/membership/faults.ts';
import type { Admission } from '../roles/membership/admission.ts';
import { type Membership, newestKey } from '../roles/membership/membership.ts';
import type { StableNetwork } from '../roles/membership/stable-network.ts';
import { Mutex } from '../util/mutex.ts';
import { answerCheckups } from './connectivity-check.ts';
import { Departures, LEAVE_PROTOCOL } from './leave.ts';

export const JOIN_PROTOCOL = '/quantd/join/1';

// Time for the last messages to members before their connections close. A member that misses them gets
// them on its next connection.
const FLUSH_MS = 250;

export type StartNode = (options: NodeOptions) => Promise<PeerNode>;
/** Starts to listen, at the last port or at another if that is taken. */
export type OpenPort = (
  start: (listen: readonly string[]) => Promise<PeerNode>,
) => Promise<PeerNode>;
/** The options that all nodes of this machine share. */
export type NodeBasis = Pick<NodeOptions, 'identity' | 'hello' | 'kernels' | 'log' | 'uploadPace'>;

interface ClusterNodeOptions {
  readonly membership: Membership;
  readonly admission: Admission;
  readonly network: StableNetwork;
  readonly startNode: StartNode;
  readonly basis: NodeBasis;
  readonly mdns: boolean;
  /** Opens the last port, or another if that is taken. */
  readonly openPort: OpenPort;
  readonly onRefused: NonNullable<NodeOptions['onRefused']>;
  readonly onUnreachable: NonNullable<NodeOptions['onUnreachable']>;
  readonly onDuplicate: NonNullable<NodeOptions['onDuplicate']>;
  readonly onTrouble: (error: unknown) => void;
}

export class ClusterNode {
  readonly #options: ClusterNodeOptions;
  readonly #departures: Departures;
  readonly #answerers = new Map<string, Answerer>();
  #node: PeerNode | undefined;
  #cluster = '';
  #epoch = 0;
  /** Members that the node knows, with their addresses. */
  #kept = new Map<string, readonly string[]>();
  #guests: ReadonlySet<string> = new Set();
  #isPaused = true;
  readonly #settling = new Mutex();
  readonly #stopFollowing: () => void;

  constructor(options: ClusterNodeOptions) {
    this.#options = options;
    this.#departures = new Departures(options.membership, options.admission);
    this.#stopFollowing = options.membership.onChange(() => {
      // `begin` reports its failures itself; others go to the log.
      if (!this.#isPaused) this.#settle(FLUSH_MS).catch(options.onTrouble);
    });
  }

  get node(): PeerNode | undefined {
    return this.#node;
  }

  /** Answers the requests of members from now on, whichever node is running. */
  answer(protocol: string, answerer: Answerer): void {
    this.#answerers.set(protocol, answerer);
    this.#node?.answer(protocol, 'members', answerer);
  }

  /** @throws FaultError if the member cannot be reached, or does not answer */
  ask(peer: string, protocol: string, request: Uint8Array, signal: AbortSignal) {
    const { addresses } = this.#options.membership.require().state;
    if (this.#node === undefined) throw new FaultError(clusterFaults.noCluster);
    return this.#node.ask({ peer, addresses: addresses[peer] ?? [] }, protocol, request, signal);
  }

  /** Starts the node if this machine belongs to a cluster; resolves when it listens. */
  begin(): Promise<void> {
    this.#isPaused = false;
    return this.#settle(0);
  }

  /** Stops the node, whatever membership says, until `begin`. */
  pause(): Promise<void> {
    this.#isPaused = true;
    return this.#settle(0);
  }

  async close(): Promise<void> {
    this.#stopFollowing();
    await this.pause();
  }

  #settle(delayMs: number): Promise<void> {
    return this.#settling.run(() => this.#settleOnce(delayMs));
  }

  async #settleOnce(delayMs: number): Promise<void> {
    const { membership } = this.#options;
    const { state } = membership;
    const isIn = state !== undefined && membership.roleOf(membership.self) !== undefined;
    const isSame =
      isIn && this.#cluster === state.cluster && this.#epoch === newestKey(state).epoch;
    if (this.#node !== undefined) await delay(delayMs);
    if (this.#node !== undefined && (this.#isPaused || !isSame)) await this.#stop();
    if (!isIn || this.#isPaused) return;
    if (this.#node === undefined) await this.#start(state);
    this.#keepMembers();
  }

  async #start(state: ClusterState): Promise<void> {
    const { membership, admission, network, basis, startNode, mdns } = this.#options;
    const start = (listen: readonly string[]): Promise<PeerNode> =>
      startNode({
        ...basis,
        networkKeys: keysToOpen(membership, state),
        listen,
        mdns: mdns && !membership.isGuest,
        serviceTag: serviceTag(membership, state.cluster),
        roleOf: (peer) => membership.roleOf(peer),
        ownerOf: membership.isOwner ? (peer) => membership.ownerOf(peer) : undefined,
        admitsStrangers: (peer) => admission.isOpen || this.#departures.isRecent(peer),
        onRefused: this.#options.onRefused,
        onUnreachable: this.#options.onUnreachable,
        onDuplicate: this.#options.onDuplicate,
      });
    // On a guest nothing listens.
    const node = await (membership.isGuest ? start([]) : this.#options.openPort(start));
    this.#node = node;
    this.#cluster = state.cluster;
    this.#epoch = newestKey(state).epoch;
    this.#kept = new Map();
    node.answer(JOIN_PROTOCOL, 'strangers', (from, request) =>
      admission.answerJoin(from, request, node.epochOf(from) === GUEST_EPOCH),
    );
    node.answer(LEAVE_PROTOCOL, 'strangers', (from) => this.#departures.confirm(from));
    answerCheckups(node, membership);
    for (const [protocol, answerer] of this.#answerers) node.answer(protocol, 'members', answerer);
    network.use(node.network);
  }

  async #stop(): Promise<void> {
    const node = this.#node;
    this.#node = undefined;
    this.#options.network.use(undefined);
    await node?.stop();
  }

  #keepMembers(): void {
    const { membership } = this.#options;
    const { state, roster } = membership.require();
    const all = roster.members().map(({ peer }) => peer);
    // Guests dial out, and are never dialled.
    const guests = new Set(all.filter((peer) => membership.ownerOf(peer) !== undefined));
    // A member may have joined, connected and left since the last call.
    const connected = this.#node?.network.peers().map(({ peer }) => peer) ?? [];
    for (const peer of new Set([...this.#guests, ...connected]))
      if (!membership.roleOf(peer)) this.#node?.forget(peer);
    this.#guests = guests;
    const home = all.filter((peer) => !guests.has(peer) && membership.roleOf(peer));
    const members = new Set([state.cluster, ...home]);
    members.delete(membership.self);
    for (const peer of this.#kept.keys()) if (!members.has(peer)) this.#node?.forget(peer);
    const before = this.#kept;
    this.#kept = new Map([...members].map((peer) => [peer, state.addresses[peer] ?? []]));
    for (const [peer, addresses] of this.#kept) {
      if (before.get(peer)?.join() !== addresses.join()) this.#node?.keep(peer, addresses);
    }
  }
}

/** Members that were offline still have old keys, and only the cluster owner may admit them. */
function keysToOpen(membership: Membership, state: ClusterState): readonly NetworkKey[] {
  return membership.isOwner ? [...state.networkKeys, membership.guestKey] : [newestKey(state)];
}

/** The name of the cluster in mDNS: means nothing to outsiders, and survives a change of the key. */
export function serviceTag(membership: Membership, cluster: string): string {
  const digest = membership.ports.cryptography.sha256(new TextEncoder().encode(cluster));
  return `_quantd-${digest.subarray(0, 4).toHex()}._udp.local`;
}
