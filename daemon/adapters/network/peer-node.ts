/**
 * Connects this machine with its cluster, over libp2p.
 *
 *   identity, network keys, members ──▶ PeerNode ──▶ the Links port, requests, gossip
 *
 * Read next: proto/PROTOCOL.md (the messages), libp2p-node.ts (the limits),
 * control-links.ts (messages), blob-pull.ts (blobs).
 */

import type { Connection, Stream } from '@libp2p/interface';
import { peerIdFromString } from '@libp2p/peer-id';
import { multiaddr } from '@multiformats/multiaddr';
import {
  type BlobName,
  FRAGMENT_BYTES,
  type PeerId,
  type PeerMessage,
  type SumsHeld,
} from '../../../proto/peer/peer-messages.ts';
import type { BlobProvider, ConnectedPeer, Links, NetworkListener } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { guardUncaughtErrors } from '../system/uncaught-errors.ts';
import { ADDRESSES_MAX } from './addresses.ts';
import { pullBlob } from './blob-pull.ts';
import { BlobServer } from './blob-server.ts';
import { BLOCK_PROTOCOL, BLOCK_STREAMS_MAX } from './block-limits.ts';
import { BlockStreamPool } from './block-stream-pool.ts';
import { Gate } from './connection-gater.ts';
import { CONTROL_PROTOCOL, ControlLinks, connectionsTo } from './control-links.ts';
import type { Discovered } from './discovery.ts';
import { DuplicateIdentities } from './duplicate-identities.ts';
import { gossip, onGossip } from './gossip.ts';
import { GuestBudget } from './guest-limits.ts';
import { type LoopbackNode, makeLibp2p, startLibp2p } from './libp2p-node.ts';
import { LinkProbes, PROBE_PROTOCOL } from './link-probe.ts';
import type { Access, AskTarget, NodeCounters, NodeOptions } from './node-options.ts';
import { Redial } from './redial.ts';
import { type Answerer, RequestResponse } from './request-response.ts';
import { Tally } from './tally.ts';

export type {
  Access,
  AskTarget,
  NetworkKey,
  NodeCounters,
  NodeOptions,
} from './node-options.ts';
export type { Answerer } from './request-response.ts';

export class PeerNode {
  readonly self: PeerId;
  readonly network: Links;
  readonly #node: LoopbackNode;
  readonly #links: ControlLinks;
  readonly #redial: Redial;
  readonly #questions: RequestResponse;
  readonly #pool: BlockStreamPool;
  readonly #server: BlobServer;
  readonly #probes = new LinkProbes(
    (peer) => this.#links.connectionTo(peer),
    (peer) => this.#links.heard(peer),
  );
  readonly #sent = new Tally();
  readonly #received = new Tally();
  readonly #refused = new Tally();
  readonly #discovered: Set<Discovered>;
  readonly #hasMdns: boolean;
  readonly #unguard: () => void;

  /** @throws FaultError if the identity is invalid, or it can listen nowhere */
  static async start(options: NodeOptions): Promise<PeerNode> {
    assert(options.networkKeys.length > 0, 'a node has a network key');
    const gate = new Gate(options);
    const discovered = new Set<Discovered>();
    const unguard = guardUncaughtErrors();
    try {
      const made = await makeLibp2p(options, gate, (peer, addresses) => {
        for (const handler of discovered) handler(peer, addresses);
      });
      const node = new PeerNode(options, gate, made, discovered, unguard);
      try {
        await startLibp2p(made.libp2p, options.listen);
        // Always subscribed, since each member passes gossip on.
        onGossip(made.libp2p.services.gossip, gate, (...heard) => node.#links.hinted(...heard));
      } catch (error) {
        await node.stop();
        throw error;
      }
      return node;
    } catch (error) {
      unguard();
      throw error;
    }
  }

  private constructor(
    options: NodeOptions,
    gate: Gate,
    node: LoopbackNode,
    discovered: Set<Discovered>,
    unguard: () => void,
  ) {
    const { libp2p } = node;
    const { kernels, uploadPace } = options;
    this.self = libp2p.peerId.toString();
    this.#node = node;
    this.#discovered = discovered;
    this.#hasMdns = options.mdns;
    this.#unguard = unguard;
    this.#redial = new Redial(libp2p, node.race, options.onUnreachable);
    this.#links = new ControlLinks({
      libp2p,
      gate,
      hello: options.hello,
      speedOf: (peer, isFar) => this.#probes.speedOf(peer, isFar),
      log: options.log,
      twins: new DuplicateIdentities(libp2p),
      twin: (peer, host) => options.onDuplicate?.(peer, host),
      refused: (peer, why, version) => {
        this.#redial.refused(peer);
        options.onRefused?.(peer, why, version);
      },
    });
    this.#questions = new RequestResponse(libp2p, node.race, gate);
    this.#pool = new BlockStreamPool(this.#links, this.#received, this.#probes.from);
    const guests = new GuestBudget(options.ownerOf);
    const [links, sent, meter] = [this.#links, this.#sent, this.#probes.to];
    this.#server = new BlobServer({
      links,
      sent,
      meter,
      guests,
      kernels,
      uploadPace,
    });
    discovered.add((peer, addresses) => this.#redial.discovered(peer, addresses));
    const once = { maxInboundStreams: 2, maxOutboundStreams: 2 };
    // Both protocols are registered when `handle` returns; it rejects only for a protocol that has a handler.
    void libp2p.handle(
      CONTROL_PROTOCOL,
      (stream, connection) => this.#links.accept(stream, connection),
      once,
    );
    const bulk = { maxInboundStreams: BLOCK_STREAMS_MAX, maxOutboundStreams: BLOCK_STREAMS_MAX };
    void libp2p.handle(
      BLOCK_PROTOCOL,
      (stream, connection) => {
        if (gate.roleOf(connection.remotePeer.toString()) !== undefined) {
          // Never rejects: an error resets the stream, and the peer asks others.
          void this.#server.accept(stream, connection);
        } else refuse(stream);
      },
      bulk,
    );
    this.#probeLinks(gate);
    this.network = this.#port(kernels);
  }

  /** Resolves when the links that are up now have been measured. */
  probed(): Promise<void> {
    return this.#probes.ended();
  }

  /** The multiaddrs of this node, with /p2p/. */
  addresses(): string[] {
    return this.#node.libp2p.getMultiaddrs().map(String);
  }

  /** Listens at more addresses, as a machine gets them. @throws Error if one fails */
  async listen(addresses: readonly string[]): Promise<void> {
    await this.#node.libp2p.services.transports.listen(addresses.map((text) => multiaddr(text)));
  }

  /**
   * Keeps dialling this member until `forget`; without addresses mDNS has to find it.
   * @throws FaultError if an address is invalid
   */
  keep(peer: PeerId, addresses: readonly string[]): void {
    if (peer === this.self) return;
    this.#redial.keep(peer, addresses);
    this.#links.refresh();
  }

  /** Stops dialling the member, and disconnects it. */
  forget(peer: PeerId): void {
    this.#redial.forget(peer);
  }

  /**
   * Sends one request and resolves with the answer, at most 64 KiB each apart from a package; dials if necessary. The
   * connection proves that the answer is from `target.peer`.
   * @throws FaultError if the peer cannot be reached, or does not answer
   */
  ask(
    target: AskTarget,
    protocol: string,
    request: Uint8Array,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    return this.#questions.ask(target, protocol, request, signal);
  }

  /** Answers requests, which the connection proves to be from `from`. If it rejects, no answer is sent. */
  answer(protocol: string, access: Access, handler: Answerer): void {
    this.#questions.answer(protocol, access, handler);
  }

  /** Calls the handler each time that mDNS reports a peer. */
  onDiscovered(handler: Discovered): void {
    this.#discovered.add(handler);
  }

  /** Looks for members by mDNS until `endSeeking`, even if this node accepts no connections. */
  seek(): void {
    if (!this.#hasMdns) this.#node.libp2p.services.seeker.begin();
  }

  endSeeking(): void {
    this.#node.libp2p.services.seeker.end();
  }

  /** The epoch of the key on the connection to the peer. */
  epochOf(peer: PeerId): number | undefined {
    const name = this.#connectionTo(peer)?.encryption;
    return name === undefined ? undefined : this.#node.epochs.get(name);
  }

  /** The address of the peer's end of the connection. */
  addressOf(peer: PeerId): string | undefined {
    return this.#connectionTo(peer)?.remoteAddr.toString();
  }

  /** The address at which this node dialled the peer; undefined for an inbound connection. */
  calledAt(peer: PeerId): string | undefined {
    const connection = this.#connectionTo(peer);
    return connection?.direction === 'outbound' ? connection.remoteAddr.toString() : undefined;
  }

  counters(): NodeCounters {
    return {
      sentBytes: this.#sent.sums,
      receivedBytes: this.#received.sums,
      blocksRefused: this.#refused.sums,
    };
  }

  async stop(): Promise<void> {
    this.endSeeking();
    this.#redial.stop();
    this.#links.stop();
    this.#pool.stop();
    await this.#node.libp2p.stop();
    this.#unguard();
  }

  /** Only a coordinator plans with the speeds of links. Guests state their own limits. */
  #probeLinks(gate: Gate): void {
    const answer = (stream: Stream, { remotePeer }: Connection): void => {
      const peer = remotePeer.toString();
      if (gate.roleOf(peer) === 'coordinator') void this.#probes.answer(stream, peer);
      else refuse(stream);
    };
    void this.#node.libp2p.handle(PROBE_PROTOCOL, answer, { maxInboundStreams: 2 });
    this.#links.listen({
      connected: ({ peer, role, isFar }) => {
        if (role === 'guest' || gate.roleOf(this.self) !== 'coordinator') return;
        if (!isFar && isLoopback(this.addressOf(peer) ?? '')) this.#probes.assumeLoopback(peer);
        else this.#probes.add(peer);
      },
    });
  }

  #connectionTo(peer: PeerId): Connection | undefined {
    return this.#links.connectionTo(peer) ?? connectionsTo(this.#node.libp2p, peer)[0];
  }

  /** Loopback addresses are only for peers that this node reaches by loopback. */
  async #listenAddresses(peer: PeerId): Promise<readonly string[]> {
    const { peerStore } = this.#node.libp2p;
    const isNear = isLoopback(this.addressOf(peer) ?? '');
    try {
      const { addresses } = await peerStore.get(peerIdFromString(peer));
      const listed = addresses.map(({ multiaddr }) => multiaddr.toString());
      return listed.filter((address) => isNear || !isLoopback(address)).slice(0, ADDRESSES_MAX);
    } catch {
      return [];
    }
  }

  #port(kernels: NodeOptions['kernels']): Links {
    return {
      self: this.self,
      peers: (): readonly ConnectedPeer[] => this.#links.peers(),
      listen: (listener: NetworkListener) => this.#links.listen(listener),
      send: (to: PeerId, message: PeerMessage) => this.#links.send(to, message),
      addressesOf: (peer: PeerId) => this.#listenAddresses(peer),
      meet: (peer: PeerId, addresses: readonly string[]) =>
        this.#redial.discovered(peer, addresses),
      hint: (message: SumsHeld) => gossip(this.#node.libp2p.services.gossip, message),
      serve: (provider: BlobProvider) => this.#server.serve(provider),
      pull: async (
        sources: readonly PeerId[],
        blob: BlobName,
        into: Uint8Array,
        { digests, signal }: { digests?: readonly Uint8Array[]; signal: AbortSignal },
      ) => {
        assert(into.length === blob.bytes, 'the memory has the length of the blob');
        const blocks = Math.ceil(blob.bytes / FRAGMENT_BYTES);
        assert(digests === undefined || digests.length === blocks, 'each block has its digest');
        await pullBlob({
          pool: this.#pool,
          kernels,
          refused: this.#refused,
          sources: sources.filter((peer) => peer !== this.self),
          blob,
          into,
          digests,
          signal,
        });
      },
    };
  }
}

function isLoopback(address: string): boolean {
  return /^\/ip4\/127\.|^\/ip6\/::1\//.test(address);
}

function refuse(stream: Stream): void {
  stream.abort(new Error('that peer may not use this protocol'));
}
