/**
 * Follows the coordinator's messages, and checks the leases that each worker holds.
 *
 *   calls, releases, disconnections ──▶ open leases ──▶ the memory limit, no repeated work, the order of stages
 */

import { readLease } from '../../daemon/core/plan/leased-task.ts';
import type { Plan, Task } from '../../daemon/core/plan/plan.ts';
import type { Lease, PeerId, PeerMessage } from '../../proto/peer/peer-messages.ts';
import { sha256 } from './sha256.ts';
import { Violation } from './violation.ts';

/** A `sequential` run finishes its calibration before it quantizes. */
export type StageOrder = 'sequential' | 'interleaved';

type LeasedTask = Pick<Task, 'extents' | 'memoryBytes'>;

export class LeaseAccount {
  readonly #order: StageOrder;
  /** Tasks by their units, since each window numbers its own. */
  readonly #tasks = new Map<string, LeasedTask>();
  /** The open calls by id. A lease of layers has no tasks. */
  readonly #calls = new Map<number, { to: PeerId; tasks?: LeasedTask[] }>();
  #isQuantizing = false;
  /** Every worker that was ever given the task. */
  readonly #given = new Map<LeasedTask, Set<PeerId>>();
  readonly #dead = new Set<PeerId>();
  readonly #lost = new Set<LeasedTask>();
  readonly #ramBytes = new Map<PeerId, number>();

  constructor(plan: Plan, order: StageOrder) {
    this.#order = order;
    for (const task of plan.tasks) this.#register(task);
  }

  /** @param ramBytes what the worker offers */
  addWorker(worker: PeerId, ramBytes: number): void {
    this.#ramBytes.set(worker, ramBytes);
  }

  /** @throws Violation if a worker is given more than it has memory for, or work out of order */
  readonly seeSaid = (to: PeerId, message: PeerMessage): void => {
    if (message.kind === 'release') this.#calls.delete(message.id);
    if (message.kind !== 'call' || message.id === undefined) return;
    const { id, request } = message;
    if (request.kind === 'stage') this.#seeStage(id, to);
    if (request.kind === 'lease') this.#seeLease(id, to, request);
  };

  #seeStage(id: number, to: PeerId): void {
    this.#calls.set(id, { to });
    if (this.#order === 'sequential' && this.#isQuantizing)
      throw new Violation(`${to} is to measure after the first task was given`);
  }

  #seeLease(id: number, to: PeerId, lease: Lease): void {
    this.#isQuantizing = true;
    // The plan lacks the tasks of trials.
    const tasks = readLease(lease, sha256).map(
      (task) => this.#tasks.get(firstUnit(task)) ?? this.#register(task),
    );
    this.#calls.set(id, { to, tasks });
    for (const task of tasks) {
      this.#given.set(task, (this.#given.get(task) ?? new Set<PeerId>()).add(to));
      if (this.#dead.has(to)) this.#lost.add(task);
    }
    this.#checkMemory(to);
    const isMeasuring = [...this.#calls.values()].some((call) => call.to === to && !call.tasks);
    if (this.#order === 'sequential' && isMeasuring)
      throw new Violation(`${to} is given tasks while it measures`);
  }

  #register(task: LeasedTask): LeasedTask {
    for (const { unit } of task.extents) this.#tasks.set(unit, task);
    return task;
  }

  #checkMemory(worker: PeerId): void {
    const open = this.#listOpen(worker);
    const bytes = open.reduce((sum, { memoryBytes }) => sum + memoryBytes, 0);
    const offered = this.#ramBytes.get(worker) ?? 0;
    // A worker that holds nothing takes any task.
    if (open.length > 1 && bytes > offered)
      throw new Violation(`${worker} offers ${offered} bytes of memory and is given ${bytes}`);
  }

  /** The coordinator no longer counts on anything that it has given to the worker. */
  readonly seeParted = (worker: PeerId): void => {
    for (const [id, { to }] of this.#calls) if (to === worker) this.#calls.delete(id);
  };

  /** The coordinator is gone, and with it what it knew. */
  clear(): void {
    this.#calls.clear();
    this.#isQuantizing = false;
  }

  /** Trials may share units with the outputs, and each stage makes its own. */
  beginStage(): void {
    for (const [task, workers] of this.#given) if (workers.size === 1) this.#given.delete(task);
  }

  #listOpen(worker: PeerId): LeasedTask[] {
    const calls = [...this.#calls.values()].filter(({ to }) => to === worker);
    return [...new Set(calls.flatMap(({ tasks = [] }) => tasks))];
  }

  /** The worker dies: what it holds, and what it is given until that is noticed, is lost. */
  seeDeath(worker: PeerId): void {
    this.#dead.add(worker);
    for (const task of this.#listOpen(worker)) this.#lost.add(task);
  }

  /** Names the tasks that more than one worker was given, though no worker had died with them. */
  repeatedWithoutNeed(): string[] {
    return [...this.#given].flatMap(([task, workers]) =>
      workers.size > 1 && !this.#lost.has(task) ? [firstUnit(task)] : [],
    );
  }
}

function firstUnit({ extents }: LeasedTask): string {
  const [first] = extents;
  return first?.unit ?? '';
}
