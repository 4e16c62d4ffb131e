/** Detects a dead connection, which TCP may not notice for a long time. */

import { setMaxListeners } from 'node:events';
import { FaultError } from '../../../../proto/fault.ts';
import { hubFaults } from '../hub-faults.ts';
import { Passing } from '../hub-replies.ts';

const SILENCE_MS_MAX = 60_000;

/** Aborts when no data moves for too long. */
export class Silence {
  readonly signal: AbortSignal;
  readonly #controller = new AbortController();
  readonly #outer: AbortSignal | undefined;
  readonly #onAbort = (): void => this.#controller.abort(this.#outer?.reason);
  #timer: NodeJS.Timeout;
  #excuses = 0;

  constructor(outer: AbortSignal | undefined, longestMs = SILENCE_MS_MAX) {
    this.signal = this.#controller.signal;
    this.#outer = outer;
    if (outer?.aborted) this.#onAbort();
    // Dozens of requests may share one signal, and Node warns of a leak at the eleventh.
    if (outer !== undefined) setMaxListeners(0, outer);
    outer?.addEventListener('abort', this.#onAbort);
    this.#timer = this.#begin(longestMs);
  }

  /** Some data has moved. */
  broken(): void {
    this.#timer.refresh();
  }

  /** Waits for something that holds the data back on purpose, which is no silence. */
  async excuse(waiting: Promise<void> | undefined): Promise<void> {
    this.#excuses++;
    try {
      await waiting;
    } finally {
      this.#excuses--;
      this.broken();
    }
  }

  /** Starts again with another limit. */
  allow(longestMs: number): void {
    clearTimeout(this.#timer);
    this.#timer = this.#begin(longestMs);
  }

  end(): void {
    clearTimeout(this.#timer);
    this.#outer?.removeEventListener('abort', this.#onAbort);
  }

  #begin(longestMs: number): NodeJS.Timeout {
    const why = `no data for ${longestMs / 1000} s`;
    const fault = new FaultError(hubFaults.unreachable, { why });
    return setTimeout(() => {
      if (this.#excuses === 0) this.#controller.abort(new Passing(fault));
    }, longestMs);
  }
}
