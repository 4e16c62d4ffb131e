/** Detects a connection that is far slower than others have been, but never falls silent. */

import { FaultError } from '../../../../proto/fault.ts';
import { hubFaults } from '../hub-faults.ts';
import { Passing } from '../hub-replies.ts';

const WINDOW_MS = 10_000;
const SLOWDOWN_MAX = 20;
// The time of a shorter response says little about the line.
const TELLING_BYTES_MIN = 256 * 1024;

export class TrickleWatch {
  readonly #now: () => number;
  /** The speed of the fastest recent responses, in bytes per millisecond. */
  #usualSpeed = 0;

  constructor(now = (): number => performance.now()) {
    this.#now = now;
  }

  /**
   * Passes on the parts of a body. The time that the caller spends on them does not count.
   * @throws Passing if the rest should be requested again
   */
  async *watch(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    let [bytes, waitedMs] = [0, 0];
    let sinceMs = this.#now();
    for await (const part of body) {
      bytes += part.length;
      waitedMs += this.#now() - sinceMs;
      if (waitedMs >= WINDOW_MS) {
        this.#check(bytes / waitedMs);
        this.#record(bytes, waitedMs);
        [bytes, waitedMs] = [0, 0];
      }
      yield part;
      sinceMs = this.#now();
    }
    this.#record(bytes, waitedMs);
  }

  #record(bytes: number, waitedMs: number): void {
    if (bytes < TELLING_BYTES_MIN) return;
    this.#usualSpeed = Math.max(bytes / Math.max(1, waitedMs), this.#usualSpeed / 2);
  }

  #check(speed: number): void {
    if (speed * SLOWDOWN_MAX >= this.#usualSpeed) return;
    // If the whole line has slowed down, a few replacements bring the expectation down to it.
    this.#usualSpeed /= 4;
    const why = `a connection carries only ${Math.round(1000 * speed)} bytes a second`;
    throw new Passing(new FaultError(hubFaults.unreachable, { why }));
  }
}
