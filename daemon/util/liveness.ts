/**
 * Decides when a silent peer counts as lost.
 *
 * A slow machine stalls for seconds while it handles large Gram matrices, and dropping it would repeat minutes
 * of work. So a peer whose heartbeats have been late gets more time.
 */

/** After four lost heartbeats. Any byte counts, so a busy link is not taken for a dead one. */
const TIMEOUT_MS_MIN = 4500;
/** Below the inactivity timeout of the sockets. */
const TIMEOUT_MS_MAX = 15_000;
const TIMEOUT_GAPS = 4;

export class Liveness {
  #heardMs: number;
  #longestGapMs = 0;

  constructor(nowMs: number) {
    this.#heardMs = nowMs;
  }

  /** When something last arrived. */
  get heardMs(): number {
    return this.#heardMs;
  }

  record(nowMs: number): void {
    this.#longestGapMs = Math.max(this.#longestGapMs, nowMs - this.#heardMs);
    this.#heardMs = nowMs;
  }

  isLost(nowMs: number): boolean {
    const timeoutMs = Math.max(TIMEOUT_MS_MIN, TIMEOUT_GAPS * this.#longestGapMs);
    return nowMs - this.#heardMs > Math.min(TIMEOUT_MS_MAX, timeoutMs);
  }
}
