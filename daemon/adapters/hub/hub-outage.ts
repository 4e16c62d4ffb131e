/** Decides how long a run waits for a hub that is down, and tells the user once for all its requests. */

import type { Notify } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import { hubFaults } from './hub-faults.ts';
import { type Passing, StorageRefusal } from './hub-replies.ts';

const OUTAGE_HOURS_MAX = 2;
const OUTAGE_MS_MAX = OUTAGE_HOURS_MAX * 3_600_000;
// A shorter interruption is not worth a notice.
export const QUIET_MS_MAX = 10_000;

export class Outage {
  /** Aborts when the run is interrupted. */
  readonly signal: AbortSignal;
  readonly #notify: Notify;
  readonly #transfer: 'download' | 'upload';
  /** The requests that have been failing for a while. */
  readonly #waiting = new Set<symbol>();

  constructor(
    notify: Notify,
    signal = new AbortController().signal,
    transfer: 'download' | 'upload' = 'download',
  ) {
    this.#transfer = transfer;
    this.#notify = notify;
    this.signal = signal;
  }

  /** Whether it has told the user of a wait that is not over. */
  get isWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /**
   * Whether waiting can help. It cannot if the hub answers, but wrongly or with a refusal.
   * @param hasStorageWorked a storage that has never worked is more likely blocked than down
   */
  covers(passing: Passing, hasStorageWorked: boolean): boolean {
    // A CDN may refuse its own signatures for a while, but a missing file stays missing.
    if (passing instanceof StorageRefusal) return hasStorageWorked && passing.status === 403;
    const { fault, waitMs = 0 } = passing;
    const isDown = fault.kind === hubFaults.unreachable || fault.kind === hubFaults.busy;
    return isDown && waitMs <= OUTAGE_MS_MAX;
  }

  /** @throws FaultError of the same kind as `fault` if the request has waited long enough */
  beforeWait(request: symbol, fault: FaultError, waitedMs: number, waitMs: number): void {
    const { kind, detail } = fault;
    if (waitedMs >= OUTAGE_MS_MAX) {
      const why = `${detail.why}; gave up after ${OUTAGE_HOURS_MAX} hours`;
      throw new FaultError(kind, { ...detail, why }, { cause: fault });
    }
    if (waitedMs + waitMs <= QUIET_MS_MAX) return;
    if (this.#waiting.size === 0) {
      this.#notify(
        `waiting for the hub (${detail.why}); retrying for up to ${OUTAGE_HOURS_MAX} hours`,
        'outage',
      );
    }
    this.#waiting.add(request);
  }

  /** The request has received data. */
  recover(request: symbol): void {
    if (this.#waiting.delete(request) && this.#waiting.size === 0) {
      this.#notify(`the hub is back; the ${this.#transfer} continues`, 'recovery');
    }
  }

  /** The request has ended, with or without success. */
  leave(request: symbol): void {
    this.#waiting.delete(request);
  }
}
