/**
 * Detects peers that keep reconnecting and never deliver anything.
 *
 * A link can pass hellos and heartbeats and lose everything larger. Such a peer leaves with its work,
 * returns at once, and would delay a measurement for as long as it gets layers.
 */

import type { MeasuringPeer, PeerId } from './measurement-events.ts';
import { closePeer, freshPeer, isUsable, type Peer } from './measuring-peer.ts';

// Fewer losses are accidents, or a machine that is restarted.
const LOSSES_MAX = 3;
// Doubles with each further loss: the owner may have repaired the cable.
const PAUSE_MS = 60_000;
const PAUSE_MS_MAX = 600_000;

export class PeerBackoff {
  /** How many times in a row a peer left with all that it was given. */
  readonly #losses = new Map<PeerId, number>();

  /** Whether a peer that leaves now has lost its work too often. */
  left({ peer, running }: Peer): boolean {
    if (running.size === 0) return false;
    this.#losses.set(peer, (this.#losses.get(peer) ?? 0) + 1);
    return this.#pauseMs(peer) > 0;
  }

  /** The peer has delivered something. */
  onSuccess(peer: PeerId): void {
    this.#losses.delete(peer);
  }

  /** The returning peer, closed for a while if it delivered nothing before. */
  onRejoin(offer: MeasuringPeer, nowMs: number): Peer {
    const peer = freshPeer(offer);
    const pauseMs = this.#pauseMs(offer.peer);
    if (pauseMs > 0) closePeer(peer, nowMs + pauseMs);
    return peer;
  }

  /** Whether a closed peer is open again: after its time, or at once if no other is left to work. */
  mayReturn(peer: Peer, nowMs: number, all: Iterable<Peer>): boolean {
    if (peer.closedUntilMs === 0) return false;
    if (nowMs >= peer.closedUntilMs) return true;
    return this.#pauseMs(peer.peer) > 0 && ![...all].some(isUsable);
  }

  #pauseMs(peer: PeerId): number {
    const more = (this.#losses.get(peer) ?? 0) - LOSSES_MAX;
    return more < 0 ? 0 : Math.min(PAUSE_MS * 2 ** more, PAUSE_MS_MAX);
  }
}
