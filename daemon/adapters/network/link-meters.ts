/**
 * Tracks the speed of the link to each peer, in both directions.
 *
 *   a probe (link-probe.ts), then spans of real transfers ──▶ the fastest of the last samples ──▶ LinkSpeed
 *
 * All peers share this machine's link. So a span in which others moved bytes too can only raise an estimate.
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';

const SPAN_MS = 1000;
/** Blocks are counted when they are complete, so fewer give a rough figure. */
const SPAN_BYTES = 4 * 1024 * 1024;
const SAMPLES_KEPT = 8;
/** With more of the bytes than this, a peer had the link to itself. */
const ALONE_SHARE = 0.9;

/** The start of a measurement. */
interface Mark {
  readonly atMs: number;
  /** Bytes of all peers until then. */
  readonly allBytes: number;
}

interface Transfers {
  open: number;
  since: Mark;
  bytes: number;
  /** The first span also fills the buffers of the connection. */
  isFirst: boolean;
}

/** Measures one direction. */
export class LinkMeter {
  readonly #now: () => number;
  readonly #samples = new Map<PeerId, number[]>();
  readonly #transfers = new Map<PeerId, Transfers>();
  #allBytes = 0;

  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /** Bytes per second; undefined before the first sample. */
  rate(peer: PeerId): number | undefined {
    const samples = this.#samples.get(peer);
    return samples && Math.max(...samples);
  }

  get isIdle(): boolean {
    return this.#transfers.size === 0;
  }

  /** Only the time in which some transfer is open counts: a peer that asks for little is not slow. */
  begin(peer: PeerId): void {
    const transfers = this.#transfers.get(peer);
    if (transfers !== undefined) transfers.open++;
    else this.#transfers.set(peer, { open: 1, since: this.#mark(), bytes: 0, isFirst: true });
  }

  end(peer: PeerId): void {
    const transfers = this.#transfers.get(peer);
    if (transfers !== undefined && --transfers.open === 0) this.#transfers.delete(peer);
  }

  add(peer: PeerId, bytes: number): void {
    this.#allBytes += bytes;
    const transfers = this.#transfers.get(peer);
    if (transfers === undefined) return;
    transfers.bytes += bytes;
    const { since, isFirst, bytes: own } = transfers;
    const milliseconds = this.#now() - since.atMs;
    if (milliseconds < SPAN_MS || own < SPAN_BYTES) return;
    Object.assign(transfers, { since: this.#mark(), bytes: 0, isFirst: false });
    if (isFirst) return;
    const rate = (1000 * own) / milliseconds;
    const samples = this.#samples.get(peer) ?? [];
    const isAlone = own >= ALONE_SHARE * (this.#allBytes - since.allBytes);
    if (isAlone || rate > (this.rate(peer) ?? Number.POSITIVE_INFINITY))
      this.#samples.set(peer, [...samples, rate].slice(-SAMPLES_KEPT));
  }

  /**
   * Replaces the samples with the result of a probe.
   * @returns false if other transfers may have slowed the probe
   */
  async probe(peer: PeerId, measure: () => Promise<number>): Promise<boolean> {
    const before = this.#allBytes;
    const rate = await measure();
    const isAlone = this.#allBytes === before;
    this.assume(peer, isAlone ? rate : Math.max(rate, this.rate(peer) ?? 0));
    return isAlone;
  }

  /** Replaces the samples, until real transfers show another speed. */
  assume(peer: PeerId, rate: number): void {
    this.#samples.set(peer, [rate]);
  }

  #mark(): Mark {
    return { atMs: this.#now(), allBytes: this.#allBytes };
  }
}
