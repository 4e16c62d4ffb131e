/**
 * What a measurement knows about a connected peer.
 *
 *   MeasuringPeer, as it joins ──▶ freshPeer ──▶ Peer, until it leaves  (read next: measurement.ts)
 */

import type { Lease } from './group-progress.ts';
import type { MeasuringPeer } from './measurement-events.ts';
import type { LinkSpeed } from './transfer-time.ts';

export interface Peer extends MeasuringPeer {
  /** The latest measurement of its link. */
  link?: LinkSpeed;
  readonly leasesMax: number;
  readonly running: Set<Lease>;
  /** After it declined a lease it gets none until this time; 0 while it is open. */
  closedUntilMs: number;
  /** Leases declined since the last one that it ran. */
  declines: number;
}

// It computes one lease while the input of the next arrives.
const LEASES_MAX = 2;
// After this many in a row a peer loses its stage: moving weights costs more than waiting once.
const DECLINES_MAX = 2;

export function freshPeer(offer: MeasuringPeer): Peer {
  const leasesMax = Math.max(1, offer.leasesMax ?? LEASES_MAX);
  return { ...offer, leasesMax, running: new Set(), closedUntilMs: 0, declines: 0 };
}

/** Gives it no leases until then. */
export function closePeer(peer: Peer, untilMs: number): void {
  peer.closedUntilMs = untilMs;
  peer.declines = DECLINES_MAX;
}

/** The peer with a free slot and the fewest leases; among equals one that has the next input itself. */
export function freest(peers: readonly Peer[], inputs: readonly Lease[]): Peer | undefined {
  const hasInput = ({ peer }: Peer): boolean => inputs.some((input) => input.peer === peer);
  const free = peers.filter(({ running, leasesMax }) => running.size < leasesMax);
  return free.sort(
    (a, b) => a.running.size - b.running.size || Number(hasInput(b)) - Number(hasInput(a)),
  )[0];
}

/** Whether it may have a stage. */
export function isUsable({ speed, closedUntilMs, declines }: Peer): boolean {
  return speed > 0 && (closedUntilMs === 0 || declines < DECLINES_MAX);
}
