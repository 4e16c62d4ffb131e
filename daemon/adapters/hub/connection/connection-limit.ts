/**
 * Decides how many ranges are downloaded at once. A CDN limits each connection, so more of them help until the
 * line is full.
 *
 *   measure a second ──▶ double the limit ──▶ faster? ──▶ yes: again;  no: go back, and try later
 */

import { Waiters } from '../../../util/waiters.ts';

const CONNECTIONS_MIN = 6;
const CONNECTIONS_MAX = 32;
const SAMPLE_MS = 1000;
// A smaller gain is noise.
const GAIN_MIN = 1.1;
const SAMPLES_BETWEEN_TRIALS = 10;

export class ConnectionLimit {
  readonly #now: () => number;
  readonly #waiters = new Waiters();
  #limit = CONNECTIONS_MIN;
  #open = 0;
  /** The limit and the speed before the increase that is being tried. */
  #before: { readonly limit: number; readonly speed: number } | undefined;
  #samplesToSkip = 0;
  /** Only time with an open connection counts, since a stream pauses between its layers. */
  #sample = { bytes: 0, busyMs: 0 };
  #updatedMs = 0;

  constructor(now = (): number => performance.now()) {
    this.#now = now;
  }

  get limit(): number {
    return this.#limit;
  }

  /** Waits for a free connection. @returns the function that gives it back */
  async take(signal: AbortSignal): Promise<() => void> {
    while (this.#open >= this.#limit && !signal.aborted) await this.#waiters.wait('', signal);
    signal.throwIfAborted();
    this.#addTime();
    this.#open++;
    return () => {
      this.#addTime();
      this.#open--;
      this.#waiters.wake('');
    };
  }

  /** Counts bytes that have arrived. */
  add(bytes: number): void {
    if (this.#open === 0) return;
    this.#addTime();
    this.#sample.bytes += bytes;
    if (this.#sample.busyMs < SAMPLE_MS) return;
    this.#adjust(this.#sample.bytes / this.#sample.busyMs);
    this.#sample = { bytes: 0, busyMs: 0 };
  }

  /** The server has refused a request, perhaps because there are too many. */
  reduce(): void {
    this.#settle(Math.max(CONNECTIONS_MIN, Math.floor(this.#limit / 2)));
  }

  #adjust(speed: number): void {
    if (this.#samplesToSkip > 0) {
      this.#samplesToSkip--;
    } else if (this.#before !== undefined && speed < GAIN_MIN * this.#before.speed) {
      this.#settle(this.#before.limit);
    } else {
      this.#before = { limit: this.#limit, speed };
      this.#limit = Math.min(CONNECTIONS_MAX, 2 * this.#limit);
      this.#waiters.wake('');
    }
  }

  #settle(limit: number): void {
    this.#limit = limit;
    this.#before = undefined;
    this.#samplesToSkip = SAMPLES_BETWEEN_TRIALS;
  }

  #addTime(): void {
    const nowMs = this.#now();
    if (this.#open > 0) this.#sample.busyMs += nowMs - this.#updatedMs;
    this.#updatedMs = nowMs;
  }
}
