/**
 * Keeps dialling members that are not connected.
 *
 * libp2p tries a few times and then stops, and it ignores later mDNS reports of the same peer. This class does
 * both: each member has a timer, with exponential backoff and jitter.
 */

import type { Libp2p } from '@libp2p/interface';
import { peerIdFromString } from '@libp2p/peer-id';
import { reasonOf } from '../../../proto/fault.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { ADDRESSES_MAX, dialable } from './addresses.ts';
import { DialError } from './dial-error.ts';
import type { NodeOptions } from './node-options.ts';
import type { RaceDial } from './race-dial.ts';

/** With this tag, libp2p keeps the connection if it has to choose. */
const KEEP_TAG = 'keep-alive-quantd';
const KEEP_VALUE = 50;

/** For all addresses together, with the handshake. */
const DIAL_MS_MAX = 10_000;
/** The first pause. It doubles up to the longest, within which a peer that comes back is found. */
const PAUSE_MS_MIN = 300;
const PAUSE_MS_MAX = 10_000;
/** After a refusal, somebody has to change something first. */
const REFUSED_PAUSE_MS = 30_000;
/** How often it looks at a connected peer, in case a disconnect went unnoticed. */
const LOOK_MS = 2000;

/** Anyone in the local network can announce addresses, so they never replace those that were given. */
const HEARD_MAX = 8;

interface Kept {
  /** Multiaddrs, the newest first: those that were given, and those from mDNS. */
  given: string[];
  heard: string[];
  failures: number;
  timer: NodeJS.Timeout | undefined;
  dialling: boolean;
  refusedUntil: number;
}

export class Redial {
  readonly #libp2p: Libp2p;
  readonly #race: RaceDial;
  readonly #kept = new Map<PeerId, Kept>();
  #stopped = false;

  readonly #failed: NodeOptions['onUnreachable'];

  constructor(libp2p: Libp2p, race: RaceDial, failed: NodeOptions['onUnreachable']) {
    this.#failed = failed;
    this.#libp2p = libp2p;
    this.#race = race;
    libp2p.addEventListener('peer:disconnect', (event) => {
      const kept = this.#kept.get(event.detail.toString());
      if (kept !== undefined) this.#redialSoon(event.detail.toString(), kept);
    });
  }

  /** @throws FaultError if an address is invalid; then nothing changes */
  keep(peer: PeerId, addresses: readonly string[]): void {
    const found = dialable(peer, addresses.slice(0, ADDRESSES_MAX));
    const previous = this.#kept.get(peer);
    const kept = previous ?? {
      given: [],
      heard: [],
      failures: 0,
      timer: undefined,
      dialling: false,
      refusedUntil: 0,
    };
    this.#kept.set(peer, kept);
    kept.given = newestFirst(found.map(String), kept.given, ADDRESSES_MAX);
    const tags = { [KEEP_TAG]: { value: KEEP_VALUE } };
    void this.#libp2p.peerStore
      .merge(peerIdFromString(peer), { multiaddrs: found, tags })
      .catch(() => undefined);
    this.#schedule(peer, kept, this.#turn(peer));
  }

  forget(peer: PeerId): void {
    clearTimeout(this.#kept.get(peer)?.timer);
    this.#kept.delete(peer);
    const id = peerIdFromString(peer);
    void this.#libp2p.peerStore.delete(id).catch(() => undefined);
    for (const connection of this.#libp2p.getConnections(id)) {
      connection.abort(new Error('the peer is forgotten'));
    }
  }

  /** A report of mDNS: if the peer is needed, it is dialled at once. */
  discovered(peer: PeerId, told: readonly string[]): void {
    const kept = this.#kept.get(peer);
    if (kept === undefined) return;
    const addresses = readable(peer, told);
    const news = addresses.some((address) => !kept.heard.includes(address));
    kept.heard = newestFirst(addresses, kept.heard, HEARD_MAX);
    if (news) this.#redialSoon(peer, kept);
  }

  refused(peer: PeerId): void {
    const kept = this.#kept.get(peer);
    if (kept !== undefined) kept.refusedUntil = performance.now() + REFUSED_PAUSE_MS;
  }

  stop(): void {
    this.#stopped = true;
    for (const { timer } of this.#kept.values()) clearTimeout(timer);
  }

  #redialSoon(peer: PeerId, kept: Kept): void {
    kept.failures = 0;
    this.#schedule(peer, kept, this.#turn(peer) + jittered(PAUSE_MS_MIN));
  }

  /** The lower id dials first, so that two nodes which find each other do not connect twice. */
  #turn(peer: PeerId): number {
    return this.#libp2p.peerId.toString() < peer ? 0 : 2 * PAUSE_MS_MIN;
  }

  #schedule(peer: PeerId, kept: Kept, milliseconds: number): void {
    clearTimeout(kept.timer);
    if (this.#stopped || this.#kept.get(peer) !== kept) return;
    // Never rejects: a peer that cannot be reached is dialled again later.
    kept.timer = setTimeout(() => void this.#look(peer, kept), milliseconds);
    kept.timer.unref();
  }

  async #look(peer: PeerId, kept: Kept): Promise<void> {
    const refused = performance.now() < kept.refusedUntil;
    const connected = this.#libp2p.getConnections(peerIdFromString(peer)).length > 0;
    if (kept.dialling) return;
    const addresses = [...new Set([...kept.given, ...kept.heard])];
    if (connected || refused || addresses.length === 0) {
      this.#schedule(peer, kept, LOOK_MS);
      return;
    }
    kept.dialling = true;
    try {
      const signal = AbortSignal.timeout(DIAL_MS_MAX);
      await this.#race.dial(peer, addresses, signal);
      kept.failures = 0;
    } catch (error) {
      kept.failures += 1;
      const { hint } = error instanceof DialError ? error : {};
      this.#failed?.(peer, reasonOf(error) + (hint === undefined ? '' : `: ${hint}`));
    }
    kept.dialling = false;
    const pause = Math.min(PAUSE_MS_MIN * 2 ** kept.failures, PAUSE_MS_MAX);
    this.#schedule(peer, kept, kept.failures === 0 ? LOOK_MS : jittered(pause));
  }
}

/** Reports of others may contain anything. */
function readable(peer: PeerId, addresses: readonly string[]): string[] {
  return addresses.slice(0, HEARD_MAX).flatMap((address) => {
    try {
      return dialable(peer, [address]).map(String);
    } catch {
      return [];
    }
  });
}

/** A machine that has moved is most likely at its newest address. */
function newestFirst(news: readonly string[], olds: readonly string[], most: number): string[] {
  return [...new Set([...news, ...olds])].slice(0, most);
}

/** One to two times as long, so that two nodes do not keep dialling each other at the same time. */
function jittered(milliseconds: number): number {
  return milliseconds * (1 + Math.random());
}
