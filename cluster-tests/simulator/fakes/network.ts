/**
 * Fake network: the machines of a cluster, the links between them and what can go wrong on those.
 *
 *   Endpoint.send ──▶ link: in order, late, or it breaks ──▶ NetworkListener.message
 *   Endpoint.pull ──▶ block requests ──▶ BlobProvider.read ──▶ lost, wrong, or the bytes
 *
 * Every pair of machines has a link. It may break at any message, and its ends may notice that much later.
 *
 * The coordinator is found wherever it is, as members do (daemon/cluster/address-book.ts). Once a worker has
 * moved, others find it when they are told its address of now.
 */

import type { ConnectedPeer } from '../../../daemon/ports/index.ts';
import type {
  BlobName,
  Hello,
  MemberRole,
  PeerId,
  PeerMessage,
  Standing,
} from '../../../proto/peer/peer-messages.ts';
import { nearLink } from '../../support/network/near-link.ts';
import type { Rng } from '../rng.ts';
import type { Process, World } from '../world.ts';
import { Endpoint } from './endpoint.ts';

/** Shares of the messages or blocks that something happens to. */
export interface NetworkTrouble {
  lostMessages: number;
  repeatedHints: number;
  lateMessages: number;
  lostBlocks: number;
  wrongBlocks: number;
  /** Of the slowest link that there may be. */
  bytesPerMsMin: number;
}

export const calmNetwork: NetworkTrouble = {
  lostMessages: 0,
  repeatedHints: 0,
  lateMessages: 0,
  lostBlocks: 0,
  wrongBlocks: 0,
  bytesPerMsMin: 10_000,
};

interface NetworkWitness {
  /** So many bytes of a blob have left for another machine. */
  readonly sent: (blob: BlobName, bytes: number) => void;
  /** A message was handed to the network, which may lose it. */
  readonly said: (from: PeerId, to: PeerId, message: PeerMessage) => void;
  /** `self` has seen the connection to `other` end. */
  readonly parted: (self: PeerId, other: PeerId) => void;
}

interface Link {
  readonly ends: readonly [PeerId, PeerId];
  readonly latencyMs: number;
  readonly bytesPerMs: number;
  /** No packet gets through. */
  isBroken: boolean;
  /** Number of the connection over it; undefined while there is none. */
  connection: number | undefined;
  /** Neither end knows where the other is. */
  isLost: boolean;
}

// When a silent peer is given up: a few missed pings.
const SILENCE_MS_MAX = 15_000;
const REDIAL_MS_MAX = 5_000;

export class FakeNetwork {
  readonly world: World;
  readonly rng: Rng;
  readonly witness: NetworkWitness;
  trouble: NetworkTrouble = calmNetwork;
  /** How often each hint is told, in calm as well. */
  hintCopies = 1;
  latencyMsMax = 80;
  readonly #endpoints = new Map<PeerId, Endpoint>();
  readonly #links = new Map<string, Link>();
  readonly #moves = new Map<PeerId, number>();
  #connections = 0;

  constructor(world: World, witness: NetworkWitness) {
    this.world = world;
    this.rng = world.rng;
    this.witness = witness;
  }

  /** The network as one process has it, for as long as that lives. */
  join(process: Process, peer: ConnectedPeer): Endpoint {
    const endpoint = new Endpoint(this, process, peer);
    this.#endpoints.set(peer.peer, endpoint);
    for (const other of this.#endpoints.keys()) {
      if (other !== peer.peer) this.#dial(this.linkOf(peer.peer, other), this.rng.between(0, 200));
    }
    return endpoint;
  }

  /** The process that is there now, if any. */
  endpointOf(peer: PeerId): Endpoint | undefined {
    const endpoint = this.#endpoints.get(peer);
    return endpoint?.process.isAlive === true ? endpoint : undefined;
  }

  linkOf(a: PeerId, b: PeerId): Link {
    const ends = a < b ? ([a, b] as const) : ([b, a] as const);
    const name = ends.join(' ');
    const found = this.#links.get(name);
    if (found !== undefined) return found;
    const link: Link = {
      ends,
      latencyMs: this.rng.skewed(0, this.latencyMsMax),
      bytesPerMs: this.rng.skewed(this.trouble.bytesPerMsMin, 100_000),
      isBroken: false,
      connection: undefined,
      isLost: false,
    };
    this.#links.set(name, link);
    return link;
  }

  linksOf(peer: PeerId): Link[] {
    return [...this.#links.values()].filter(({ ends }) => ends.includes(peer));
  }

  /** Ends the connection; `isSilent`: the ends find out only when nothing is heard any more. */
  disconnect(link: Link, isSilent: boolean): void {
    if (link.connection === undefined) return;
    const { connection } = link;
    link.connection = undefined;
    this.world.tell(() => `${link.ends.join(' – ')} disconnected${isSilent ? ' in silence' : ''}`);
    let lastMs = 0;
    for (const [end, other] of [link.ends, [link.ends[1], link.ends[0]]] as const) {
      const endpoint = this.endpointOf(end);
      const afterMs = isSilent
        ? this.rng.between(SILENCE_MS_MAX / 3, SILENCE_MS_MAX)
        : this.rng.between(0, 50);
      lastMs = Math.max(lastMs, afterMs);
      if (endpoint === undefined) continue;
      this.world.at(afterMs, endpoint.process, 'disconnected', () => {
        endpoint.lose(other, connection);
      });
    }
    this.#dial(link, lastMs + this.rng.between(0, REDIAL_MS_MAX));
  }

  /** Machines over whose links no data passes: they break at it. */
  readonly frail = new Set<PeerId>();

  breaksAtData({ ends }: Link): boolean {
    return ends.some((end) => this.frail.has(end));
  }

  /** The machine has another address, and its connections end in silence. */
  move(peer: PeerId): void {
    this.#moves.set(peer, (this.#moves.get(peer) ?? 0) + 1);
    this.world.tell(() => `${peer} has moved to ${this.addressesOf(peer)}`);
    for (const link of this.linksOf(peer)) {
      link.isLost = link.ends.every((end) => this.#endpoints.get(end)?.as.role !== 'coordinator');
      this.disconnect(link, true);
    }
  }

  /** None while nobody has moved: then all find each other. */
  addressesOf(peer: PeerId): readonly string[] {
    return this.#moves.size === 0 ? [] : [`/ip4/10.0.0.${this.#moves.get(peer) ?? 0}/tcp/7421`];
  }

  meet(self: PeerId, peer: PeerId, addresses: readonly string[]): void {
    const link = this.linkOf(self, peer);
    const isThere = this.addressesOf(peer).some((address) => addresses.includes(address));
    if (!link.isLost || !isThere) return;
    link.isLost = false;
    this.#dial(link, this.rng.between(0, REDIAL_MS_MAX));
  }

  /** No packet passes for a while; connections end in silence. */
  breakLink(link: Link, forMs: number): void {
    link.isBroken = true;
    this.disconnect(link, true);
    this.world.at(forMs, undefined, 'link mended', () => {
      link.isBroken = false;
    });
  }

  /** Everything gets through from now on. */
  calm(): void {
    this.trouble = calmNetwork;
    for (const link of this.#links.values()) link.isBroken = false;
  }

  /** The process of `peer` stands still: the others give it up when that lasts. */
  stall(peer: PeerId): void {
    const endpoint = this.endpointOf(peer);
    for (const link of this.linksOf(peer)) {
      const { connection } = link;
      const silenceMs = this.rng.between(SILENCE_MS_MAX / 3, SILENCE_MS_MAX);
      this.world.at(silenceMs, undefined, 'silence', () => {
        const isStill = endpoint?.process.isStalled === true;
        if (isStill && link.connection === connection) this.disconnect(link, false);
      });
    }
  }

  /** Tries until there is a connection or an end is gone; who comes back dials again. */
  #dial(link: Link, afterMs: number): void {
    this.world.at(afterMs, undefined, 'dial', () => {
      const [a, b] = link.ends.map((end) => this.endpointOf(end));
      if (a === undefined || b === undefined || link.connection !== undefined) return;
      if (link.isLost) return;
      // As control-links.ts: who computes otherwise is refused, until it comes back upgraded.
      if (a.as.hello.selfTests !== b.as.hello.selfTests) return;
      if (link.isBroken || a.process.isStalled || b.process.isStalled) {
        this.#dial(link, this.rng.between(1, REDIAL_MS_MAX));
        return;
      }
      const connection = ++this.#connections;
      link.connection = connection;
      this.world.tell(() => `${link.ends.join(' – ')} connected`);
      for (const [endpoint, other] of [
        [a, b],
        [b, a],
      ] as const) {
        const helloMs = link.latencyMs + this.rng.between(0, 20);
        this.world.at(helloMs, endpoint.process, 'connected', () => {
          if (link.connection === connection) endpoint.join(other.as, connection);
        });
      }
    });
  }
}

/** An id as long as real ones, which begins with the name that traces show. */
export function peerIdOf(name: string): PeerId {
  return name.padEnd(40, 'x');
}

export type MachineOffer = Pick<Hello, 'threads' | 'ramBytes' | 'diskBytes' | 'bytesPerSecond'> &
  Partial<Pick<Hello, 'multiplicationsPerSecond'> & Pick<Standing, 'cards'>>;

/** A machine that names only one speed offers it for layers too. */
export function speedsOf({ bytesPerSecond, multiplicationsPerSecond }: MachineOffer) {
  return { bytesPerSecond, multiplicationsPerSecond: multiplicationsPerSecond ?? bytesPerSecond };
}

/** What a machine says of itself. */
export function peerOf(peer: PeerId, role: MemberRole, machine: MachineOffer): ConnectedPeer {
  const { cards = [], ...offer } = machine;
  const version = '0.0.0';
  const contract = 'det-1';
  return {
    peer,
    role,
    ...nearLink,
    cards: () => cards,
    hello: {
      ...{ kind: 'hello', version, contract, name: peer, isa: 'scalar', ...offer },
      ...speedsOf(offer),
    },
  };
}
