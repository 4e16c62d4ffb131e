/**
 * Measures the throughput between this machine and another.
 *
 *   bytes that arrive and leave ──▶ the fastest of the last busy seconds ──▶ LinkSpeed
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { LinkSpeed } from '../../ports/index.ts';

/** 40 Mbit/s up and 100 down, as in many homes: assumed until something has been measured. */
const TO_DEFAULT = 12e6;
const FROM_DEFAULT = 5e6;
const SPAN_MS = 1000;
/** A pause this long means that the connection was idle. */
const PAUSE_MS = 250;
const SPANS_KEPT = 8;

export class LinkMeter {
  readonly #rates: number[] = [];
  #bytes = 0;
  #startMs = 0;
  #lastMs = Number.NEGATIVE_INFINITY;

  add(bytes: number, nowMs: number): void {
    if (nowMs - this.#lastMs > PAUSE_MS) {
      this.#bytes = 0;
      this.#startMs = nowMs;
    } else this.#bytes += bytes;
    this.#lastMs = nowMs;
    const milliseconds = nowMs - this.#startMs;
    if (milliseconds < SPAN_MS) return;
    this.#rates.push((1000 * this.#bytes) / milliseconds);
    if (this.#rates.length > SPANS_KEPT) this.#rates.shift();
    this.#bytes = 0;
    this.#startMs = nowMs;
  }

  /** Bytes per second; undefined if it was never busy for long: small messages do not show its speed. */
  get rate(): number | undefined {
    return this.#rates.length < SPANS_KEPT ? undefined : Math.max(...this.#rates);
  }
}

export class LinkMeters {
  readonly #to = new Map<PeerId, LinkMeter>();
  readonly #from = new Map<PeerId, LinkMeter>();

  sent(peer: PeerId, bytes: number): void {
    meterOf(this.#to, peer).add(bytes, performance.now());
  }

  received(peer: PeerId, bytes: number): void {
    meterOf(this.#from, peer).add(bytes, performance.now());
  }

  speedOf(peer: PeerId): LinkSpeed {
    return {
      toBytesPerSecond: this.#to.get(peer)?.rate ?? TO_DEFAULT,
      fromBytesPerSecond: this.#from.get(peer)?.rate ?? FROM_DEFAULT,
    };
  }
}

function meterOf(meters: Map<PeerId, LinkMeter>, peer: PeerId): LinkMeter {
  const meter = meters.get(peer) ?? new LinkMeter();
  meters.set(peer, meter);
  return meter;
}
