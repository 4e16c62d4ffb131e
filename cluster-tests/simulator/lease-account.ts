/**
 * Lease account: who holds which tasks, as the coordinator's messages have it.
 *
 *   calls, releases, partings ──▶ open leases of each worker ──▶ memory kept to, work not repeated,
 *                              and no task before all is measured
 */

import type { Plan } from '../../daemon/core/plan/plan.ts';
import type { PeerId, PeerMessage } from '../../proto/peer/peer-messages.ts';
import { Violation } from './violation.ts';

export class LeaseAccount {
  readonly #plan: Plan;
  /** By unit. */
  readonly #tasks: ReadonlyMap<string, number>;
  /** By the id of an open call: its worker, and its tasks or none if it is for layers. */
  readonly #calls = new Map<number, { to: PeerId; tasks?: number[] }>();
  /** Whether a task was given, which ends the measuring. */
  #quantizes = false;
  /** Everyone who was ever given the task. */
  readonly #given = new Map<number, Set<PeerId>>();
  readonly #dead = new Set<PeerId>();
  readonly #lost = new Set<number>();
  readonly #ramBytes = new Map<PeerId, number>();

  constructor(plan: Plan) {
    this.#plan = plan;
    this.#tasks = new Map(
      plan.tasks.flatMap(({ extents }, task) => extents.map(({ unit }) => [unit, task] as const)),
    );
  }

  /** @param ramBytes what the worker offers */
  addWorker(worker: PeerId, ramBytes: number): void {
    this.#ramBytes.set(worker, ramBytes);
  }

  /** @throws Violation when a worker is given more than it has memory for, or both kinds of work */
  readonly seeSaid = (to: PeerId, message: PeerMessage): void => {
    if (message.kind === 'release') this.#calls.delete(message.id);
    if (message.kind !== 'call' || message.id === undefined) return;
    const { id, request } = message;
    if (request.kind === 'stage') {
      this.#calls.set(id, { to });
      if (this.#quantizes)
        throw new Violation(`${to} is to measure after the first task was given`);
    }
    if (request.kind !== 'lease') return;
    // Each window numbers its own tasks.
    const tasks = request.tasks.map(
      ({ task, extents }) => this.#tasks.get(extents[0]?.unit ?? '') ?? task,
    );
    this.#calls.set(id, { to, tasks });
    for (const task of tasks) this.#seeLease(to, task, this.openOf(to));
    if ([...this.#calls.values()].some((call) => call.to === to && call.tasks === undefined)) {
      throw new Violation(`${to} is given tasks while it measures`);
    }
  };

  #seeLease(to: PeerId, task: number, open: Set<number>): void {
    this.#quantizes = true;
    const given = this.#given.get(task) ?? new Set();
    this.#given.set(task, given.add(to));
    if (this.#dead.has(to)) this.#lost.add(task);
    let bytes = 0;
    for (const each of open) bytes += this.#plan.tasks[each]?.memoryBytes ?? 0;
    const most = this.#ramBytes.get(to) ?? 0;
    // A worker that holds nothing takes any task.
    if (open.size > 1 && bytes > most) {
      throw new Violation(`${to} offers ${most} bytes of memory and is given ${bytes}`);
    }
  }

  /** Whatever the coordinator had given to the worker, it does not count on it any more. */
  readonly seeParted = (worker: PeerId): void => {
    for (const [id, { to }] of this.#calls) if (to === worker) this.#calls.delete(id);
  };

  /** The coordinator is gone, and with it what it knew. */
  clear(): void {
    this.#calls.clear();
    this.#quantizes = false;
  }

  openOf(worker: PeerId): Set<number> {
    return new Set(
      [...this.#calls.values()].flatMap(({ to, tasks = [] }) => (to === worker ? tasks : [])),
    );
  }

  /** The worker dies: what it holds, and what it is given until that is noticed, is lost. */
  seeDeath(worker: PeerId): void {
    this.#dead.add(worker);
    for (const task of this.openOf(worker)) this.#lost.add(task);
  }

  /** Tasks that more than one worker was given, though no worker had died with them. */
  repeatedWithoutNeed(): number[] {
    return [...this.#given].flatMap(([task, workers]) =>
      workers.size > 1 && !this.#lost.has(task) ? [task] : [],
    );
  }
}
