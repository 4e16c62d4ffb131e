/**
 * Tracks one peer's queue and leases, and predicts when it will be through with them.
 *
 *   queued ──▶ leased ──▶ answered: the model's seconds beside the clock's ──▶ its slowness ──▶ seconds left
 *
 * All sums are running totals, so each operation takes constant time.
 */

import {
  addLoad,
  type Load,
  noLoad,
  type PeerOffer,
  peerSeconds,
  roundTripSeconds,
} from './task-costs.ts';

export class Backlog {
  readonly offer: PeerOffer;
  /** After it declined a task it gets none until this time; 0 while it is open. */
  closedUntilMs = 0;
  /** Whether the placement gave it no work because that would not pay. */
  isSpare = false;
  memoryUsed = 0;
  /** Its queued and leased tasks together. */
  readonly load: Load = noLoad();
  readonly #leased = new Map<number, Load>();
  readonly #leasedLoad = noLoad();
  readonly #answeredLoad = noLoad();
  /** Tasks that have left `#queued` stay in `#order` until an end of the queue reaches them. */
  readonly #queued = new Map<number, Load>();
  #order: number[] = [];
  #head = 0;
  /** Time in which it held leases, until its leases last changed. */
  #busyMs = 0;
  #changedMs = 0;
  /** When it last answered, or began after a pause. */
  #heardMs = 0;

  constructor(offer: PeerOffer) {
    this.offer = offer;
  }

  get leased(): ReadonlyMap<number, Load> {
    return this.#leased;
  }

  get queued(): ReadonlyMap<number, Load> {
    return this.#queued;
  }

  /** Replaces the queue. */
  queue(tasks: readonly number[], loadOf: (task: number) => Load): void {
    for (const task of this.#queued.keys()) this.unqueue(task);
    this.#order = [...tasks];
    this.#head = 0;
    for (const task of tasks) {
      const load = loadOf(task);
      this.#queued.set(task, load);
      addLoad(this.load, load);
    }
  }

  unqueue(task: number): void {
    addLoad(this.load, this.#queued.get(task) ?? noLoad(), -1);
    this.#queued.delete(task);
  }

  get first(): number | undefined {
    while (this.#queued.size > 0 && !this.#queued.has(this.#order[this.#head] ?? -1)) this.#head++;
    return this.#queued.size > 0 ? this.#order[this.#head] : undefined;
  }

  get last(): number | undefined {
    while (this.#queued.size > 0 && !this.#queued.has(this.#order.at(-1) ?? -1)) this.#order.pop();
    return this.#queued.size > 0 ? this.#order.at(-1) : undefined;
  }

  lease(task: number, load: Load, nowMs: number): void {
    if (this.#leased.size === 0) this.#heardMs = nowMs;
    this.#count(load, 1, nowMs);
    this.#leased.set(task, load);
  }

  unlease(task: number, isAnswered: boolean, nowMs: number): void {
    const load = this.#leased.get(task) ?? noLoad();
    this.#count(load, -1, nowMs);
    this.#leased.delete(task);
    if (!isAnswered) return;
    addLoad(this.#answeredLoad, load);
    this.#heardMs = nowMs;
  }

  #count(load: Load, times: 1 | -1, nowMs: number): void {
    if (this.#leased.size > 0) this.#busyMs += nowMs - this.#changedMs;
    this.#changedMs = nowMs;
    addLoad(this.#leasedLoad, load, times);
    addLoad(this.load, load, times);
  }

  /**
   * Seconds of the clock for each second of the model. Its leases are done in part, which leaves a range, and
   * the model counts as far as it is within that. A peer that has fallen silent gets slower and slower.
   */
  slowness(nowMs: number): number {
    const isBusy = this.#leased.size > 0;
    const busy = (this.#busyMs + (isBusy ? nowMs - this.#changedMs : 0)) / 1000;
    const [done, open] = [this.#seconds(this.#answeredLoad), this.#seconds(this.#leasedLoad)];
    if (done + open === 0) return 1;
    const least = Math.max(
      busy / (done + open),
      open > 0 ? (nowMs - this.#heardMs) / 1000 / open : 0,
    );
    return Math.max(least, done > 0 ? Math.min(1, busy / done) : 1);
  }

  /** Until its queue and its leases are done. */
  secondsLeft(nowMs: number): number {
    return this.slowness(nowMs) * this.#seconds(this.load);
  }

  leasedSeconds(nowMs: number): number {
    return this.slowness(nowMs) * this.#seconds(this.#leasedLoad);
  }

  /** Until it would have answered one more task. */
  secondsWith(load: Load, nowMs: number): number {
    const computing = this.#seconds(addLoad({ ...load }, this.load));
    return this.slowness(nowMs) * computing + roundTripSeconds(this.offer.link, load);
  }

  #seconds(load: Load): number {
    return peerSeconds(this.offer, load);
  }
}
