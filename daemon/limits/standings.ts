/**
 * Tells the other machines whether this one is paused and which graphics cards it has, and hides paused ones from runs.
 *
 *   links ──▶ Standings.working ──▶ the same links, on which a pause is a disconnection
 *
 * Runs already cope with machines that come and go, so they need not know about pauses.
 */

import { isDeepStrictEqual } from 'node:util';
import type { GraphicsCard, PeerId, Standing } from '../../proto/peer/peer-messages.ts';
import { cleanName } from '../core/membership/names.ts';
import type { ConnectedPeer, Links, NetworkListener } from '../ports/index.ts';
import type { Card } from '../roles/gpu/cards.ts';
import { delegateLinks } from '../roles/shared/delegate-links.ts';
import { Watchers } from '../util/watchers.ts';

type OwnStanding = Omit<Standing, 'kind' | 'cards'>;
type Cards = Pick<Standing, 'gpu' | 'cards'>;

interface Known {
  readonly connected: ConnectedPeer;
  standing: Omit<Standing, 'kind'>;
}

export interface PausedPeer extends Pick<ConnectedPeer, 'peer' | 'role'> {
  readonly name: string;
  readonly why: string;
}

const WHY_CHARACTERS_MAX = 200;

export class Standings {
  /** Contains only the machines that are not paused. */
  readonly working: Links;
  /** Notified when a machine connects, disconnects, pauses or resumes. */
  readonly changes = new Watchers();
  readonly #links: Links;
  readonly #own: () => OwnStanding;
  readonly #known = new Map<PeerId, Known>();
  readonly #listeners = new Set<{ readonly listener: NetworkListener }>();
  #cards: Cards = { cards: [] };

  constructor(links: Links, own: () => OwnStanding) {
    this.#links = links;
    this.#own = own;
    this.working = {
      ...delegateLinks(links),
      peers: () => [...this.#known.values()].filter(isWorking).map(({ connected }) => connected),
      listen: (listener) => this.#listen(listener),
    };
    links.listen({
      connected: (peer) => this.#add(peer),
      disconnected: (peer) => this.#remove(peer),
      message: (from, message) => {
        if (message.kind === 'standing') this.#change(from.peer, message);
        else if (isWorking(this.#known.get(from.peer)))
          this.#notify((listener) => listener.message?.(from, message));
      },
      hint: (from, message) => this.#notify((listener) => listener.hint?.(from, message)),
    });
  }

  get paused(): PausedPeer[] {
    return [...this.#known.values()].flatMap(({ connected: { peer, role, hello }, standing }) => {
      if (standing.pause === undefined) return [];
      const why = cleanName(standing.pause, WHY_CHARACTERS_MAX);
      return { peer, role, name: cleanName(hello.name), why };
    });
  }

  /** The graphics cards of the connected machines, paused or not. */
  get cards(): Card[] {
    return [...this.#known.values()].flatMap(({ connected: { peer, role, hello }, standing }) => {
      if (standing.gpu === undefined) return [];
      const name = cleanName(hello.name);
      return { ...standing.gpu, machine: peer, name, isGuest: role === 'guest' };
    });
  }

  /** Sets what this machine's standing says about its graphics cards, and announces a change. */
  describeCards(cards: Cards): void {
    const before = this.#cards;
    this.#cards = cards;
    if (!isDeepStrictEqual(cards, before)) this.announce();
  }

  /** Undefined if the machine has none, or is offline. */
  cardsOf(peer: PeerId): readonly GraphicsCard[] | undefined {
    const cards = this.#known.get(peer)?.standing.cards;
    return cards?.length ? cards : undefined;
  }

  /** Undefined if the machine works, or is offline. */
  pauseOf(peer: PeerId): string | undefined {
    return this.paused.find((paused) => paused.peer === peer)?.why;
  }

  /** Sends this machine's standing to all others. */
  announce(): void {
    for (const peer of this.#known.keys()) this.#tell(peer);
  }

  #tell(peer: PeerId): void {
    this.#links.send(peer, { kind: 'standing', ...this.#own(), ...this.#cards });
  }

  #listen(listener: NetworkListener): () => void {
    // An object of its own, so that the same listener can be added twice.
    const own = { listener };
    this.#listeners.add(own);
    for (const peer of this.working.peers()) listener.connected?.(peer);
    return () => this.#listeners.delete(own);
  }

  #add(peer: ConnectedPeer): void {
    const bandwidth = () => known.standing;
    const link: ConnectedPeer['link'] = () => {
      const [measured, own, other] = [peer.link(), this.#own(), known.standing];
      return {
        toBytesPerSecond: lowest(measured.toBytesPerSecond, own.upload, other.download),
        fromBytesPerSecond: lowest(measured.fromBytesPerSecond, own.download, other.upload),
      };
    };
    const cards = () => known.standing.cards;
    const known: Known = {
      connected: { ...peer, link, bandwidth, cards },
      standing: { cards: [] },
    };
    this.#known.set(peer.peer, known);
    this.#tell(peer.peer);
    this.#notify((listener) => listener.connected?.(known.connected));
    this.changes.notify();
  }

  #remove(peer: PeerId): void {
    const wasWorking = isWorking(this.#known.get(peer));
    this.#known.delete(peer);
    if (wasWorking) this.#notify((listener) => listener.disconnected?.(peer));
    this.changes.notify();
  }

  #change(peer: PeerId, standing: Standing): void {
    const known = this.#known.get(peer);
    if (known === undefined) return;
    const wasWorking = isWorking(known);
    known.standing = { ...standing, cards: standing.cards.map(cleanCard) };
    if (wasWorking && !isWorking(known)) this.#notify((listener) => listener.disconnected?.(peer));
    if (!wasWorking && isWorking(known))
      this.#notify((listener) => listener.connected?.(known.connected));
    this.changes.notify();
  }

  #notify(notify: (listener: NetworkListener) => void): void {
    for (const own of [...this.#listeners]) if (this.#listeners.has(own)) notify(own.listener);
  }
}

function isWorking(known: Known | undefined): boolean {
  return known !== undefined && known.standing.pause === undefined;
}

function cleanCard({ name, why, ...card }: GraphicsCard): GraphicsCard {
  return { ...card, name: cleanName(name), why: why && cleanName(why, WHY_CHARACTERS_MAX) };
}

/** Estimates divide by a speed, so a claim of zero counts as one byte a second. */
function lowest(measured: number, ...limits: (number | undefined)[]): number {
  return Math.min(measured, ...limits.map((limit = Infinity) => Math.max(1, limit)));
}
