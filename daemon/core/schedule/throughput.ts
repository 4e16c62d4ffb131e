/**
 * Tracks how fast peers really run layers, compared with what they offered.
 *
 *   finished leases, with the time that they were computed for ──▶ Paces ──▶ who is slow, and how much
 *
 * An offer is measured with one matmul, in a quiet moment. A peer that is many times slower than its offer,
 * compared with others, would delay all of them: measurement.ts gives it fewer layers.
 */

import type { Lease } from './group-progress.ts';
import { LAYER_SHARE } from './homes.ts';
import type { LayerCost } from './stages.ts';

/** What a peer has offered: see MeasuringPeer. */
export interface OfferedPace {
  readonly peer: string;
  readonly speed: number;
}

interface Ran {
  readonly work: number;
  readonly computeMs: number;
}

interface Pace {
  /** Its latest leases. */
  ran: readonly Ran[];
  factor: number;
  /** Its offered speed, once it has been judged. */
  offered?: number;
}

// Below this factor the placement is good enough, and moving weights costs time.
const SLOW_TIMES = 4;
// A peer that was slow for a while gets layers back: it still has their weights.
const FAST_AGAIN_TIMES = 2;
// Passes in other precisions may be several times slower than an honest offer, but not this much.
const OVERSTATED_TIMES = 16;
// Shorter delays come from the machine's other work.
const SLOW_MS_MIN = 10_000;
// One stall does not mark a peer as slow, and old leases no longer count.
const LEASES_OBSERVED = 4;

export class Throughputs {
  readonly #layers: readonly LayerCost[];
  readonly #positions: number;
  readonly #peers = new Map<string, Pace>();

  /** @param positions tokens of a chunk */
  constructor(layers: readonly LayerCost[], positions = 1) {
    this.#positions = positions;
    this.#layers = layers;
  }

  /** The part of its offered speed that the peer reached when it was last judged: 1, or less if it is slow. */
  factor(peer: string): number {
    return this.#peers.get(peer)?.factor ?? 1;
  }

  /**
   * As `factor`. A small window may run on one peer, which would get every later window too, however slow it is.
   * With no other to compare it with, it is compared with its own offer.
   * @param positions tokens of a chunk
   */
  factorAfterWindow(peer: string, positions: number): number {
    const pace = this.#peers.get(peer);
    if (pace?.offered === undefined || this.#peers.size > 1) return this.factor(peer);
    const { work, ms } = sumOf(pace.ran);
    const expectedMs = (1000 * positions * work) / (LAYER_SHARE * pace.offered);
    return ms >= Math.max(SLOW_MS_MIN, SLOW_TIMES * expectedMs) ? expectedMs / ms : 1;
  }

  isSlow(peer: string): boolean {
    return this.factor(peer) < 1;
  }

  /** @param computeMs as the peer reports it, without the time it waited */
  ran({ peer, from, to }: Lease, chunks: number, computeMs: number): void {
    if (computeMs <= 0) return;
    const layers = this.#layers.slice(from, to);
    const work = chunks * layers.reduce((sum, { multiplications }) => sum + multiplications, 0);
    const pace = this.#peers.get(peer) ?? { ran: [], factor: 1 };
    pace.ran = [...pace.ran, { work, computeMs }].slice(-LEASES_OBSERVED);
    this.#peers.set(peer, pace);
  }

  /** The peer has left, or restarted. */
  forget(peer: string): void {
    this.#peers.delete(peer);
  }

  /**
   * Compares each peer with the fastest, relative to their offers. Peers that have won all layers with offers far
   * above their work are compared with those offers instead, until another peer has been timed.
   * @returns those whose factor changed
   */
  judge(peers: Iterable<OfferedPace>, hasLayers: (peer: string) => boolean = () => true): string[] {
    const offers = [...peers].filter(({ speed }) => speed > 0);
    const known = offers.flatMap(({ peer, speed }) => {
      const pace = this.#peers.get(peer);
      if (pace === undefined) return [];
      pace.offered = speed;
      const { work, ms } = sumOf(pace.ran);
      return [{ peer, pace, ms, share: work / ms / speed }];
    });
    const fastest = Math.max(0, ...known.map(({ share }) => share));
    const promised = LAYER_SHARE / (1000 * this.#positions);
    const untimed = offers.filter(({ peer }) => !this.#peers.has(peer));
    const lacksComparison =
      untimed.length > 0 &&
      (untimed.every(({ peer }) => !hasLayers(peer)) || known.every(({ pace }) => pace.factor < 1));
    const best = lacksComparison && fastest * OVERSTATED_TIMES <= promised ? promised : fastest;
    const judged: string[] = [];
    for (const { peer, pace, ms, share } of known) {
      const isSlow = pace.factor === 1 && ms >= SLOW_MS_MIN && share * SLOW_TIMES <= best;
      const isFast = pace.factor < 1 && share * FAST_AGAIN_TIMES >= best;
      if (!isSlow && !isFast) continue;
      pace.factor = isSlow ? share / best : 1;
      judged.push(peer);
    }
    return judged;
  }
}

function sumOf(ran: readonly Ran[]): { readonly work: number; readonly ms: number } {
  const work = ran.reduce((sum, each) => sum + each.work, 0);
  return { work, ms: ran.reduce((sum, { computeMs }) => sum + computeMs, 0) };
}
