/**
 * Reports a stage's progress, speed and time remaining.
 *
 *   bytes done ──▶ Progress.add ──▶ `progress` events, a few a second
 */

import type { EventOf, RunEvent } from '../../../proto/events/events.ts';
import type { Clock } from '../../ports/index.ts';

type ProgressEvent = Extract<RunEvent, { type: 'progress' }>;

// Often enough for a bar that moves, rare enough to cost nothing.
const INTERVAL_MS = 200;

export class Progress {
  readonly #clock: Clock;
  readonly #report: (event: RunEvent) => void;
  #stage: ProgressEvent['stage'] = 'fingerprint';
  #bytesTotal = 0;
  #bytesDone = 0;
  /** Since when the speed counts, and what was done by then. */
  #since: { readonly ms: number; readonly bytes: number } | undefined;
  #reportedMs = 0;

  constructor(clock: Clock, report: (event: RunEvent) => void) {
    this.#clock = clock;
    this.#report = report;
  }

  begin(stage: ProgressEvent['stage'], bytesTotal: number): void {
    this.#stage = stage;
    this.#bytesTotal = bytesTotal;
    this.#bytesDone = 0;
    this.#since = undefined;
    this.#tell();
  }

  /** Adds what an earlier run has done. */
  addEarlier(bytes: number): void {
    this.#bytesDone += bytes;
    this.#tell();
  }

  add(bytes: number): void {
    this.#bytesDone += bytes;
    // What comes before the first part, such as loading weights or repeating lost steps, comes only once.
    if (bytes > 0) this.#since ??= { ms: this.#clock.now(), bytes: this.#bytesDone };
    const isWhole = this.#bytesDone >= this.#bytesTotal;
    if (isWhole || this.#clock.now() - this.#reportedMs >= INTERVAL_MS) this.#tell();
  }

  #tell(): void {
    this.#reportedMs = this.#clock.now();
    const { ms, bytes } = this.#since ?? { ms: this.#reportedMs, bytes: 0 };
    const seconds = (this.#reportedMs - ms) / 1000;
    const rate = seconds > 0 ? (this.#bytesDone - bytes) / seconds : 0;
    const bytesLeft = Math.max(0, this.#bytesTotal - this.#bytesDone);
    this.#report({
      type: 'progress',
      stage: this.#stage,
      bytesDone: this.#bytesDone,
      bytesTotal: this.#bytesTotal,
      bytesPerSecond: Math.round(rate),
      ...(rate > 0 ? { secondsLeft: Math.round((bytesLeft / rate) * 10) / 10 } : {}),
    });
  }
}

/** The last event of a run, initialized as if it had computed no blocks. */
export function doneEvent(clock: Pick<Clock, 'now'>, startMs: number): EventOf<'done'> {
  const nothing = { sourceBytes: 0, sourceBytesRead: 0, unitsMade: 0, outputs: 0, peers: [] };
  return { type: 'done', seconds: (clock.now() - startMs) / 1000, ...nothing };
}
