/**
 * Decides which peer runs which task and when an output is sealed, without IO.
 *
 *   event + time ──▶ step ──▶ effects
 *
 * It only decides: roles/quantize/coordinator.ts sends it events and carries out the effects. A task is
 * finished when every placement of its extents is stored, however often, by whom and in which order it was
 * computed. Read next: placement.ts (who computes what), take-over.ts (what an idle peer takes from others).
 */

import { assert } from '../../util/assert.ts';
import type { OutputExtentIndex, TaskExtentIndex } from '../plan/extent-list.ts';
import type { Placement, Plan, Task } from '../plan/plan.ts';
import { Backlog } from './backlog.ts';
import type { Limit } from './balance.ts';
import { placeTasks, TaskInputs } from './placement.ts';
import { type Pinning, takeOver } from './take-over.ts';
import type { PeerId, PeerOffer } from './task-costs.ts';

export type { PeerId, PeerOffer } from './task-costs.ts';

export type ScheduleEvent =
  /** Peers that join together are one event, so that each gets its share at once. */
  | { readonly kind: 'peers-joined'; readonly peers: readonly PeerOffer[] }
  | { readonly kind: 'peer-left'; readonly peer: PeerId }
  /** These of the task's extents (by index in the task) are written; the peer's lease is over. */
  | {
      readonly kind: 'task-answered';
      readonly peer: PeerId;
      readonly task: number;
      readonly extents: readonly TaskExtentIndex[];
    }
  /** The peer cannot run the task; it gets no other for a while, or until it joins again. */
  | { readonly kind: 'task-declined'; readonly peer: PeerId; readonly task: number }
  /**
   * The peer is the home of these layers, and their tasks are pinned to it; may be sent at any time. The
   * number after the last layer stands for the head. Tasks without a home then belong to the coordinator.
   */
  | { readonly kind: 'layers-held'; readonly peer: PeerId; readonly layers: readonly number[] }
  /** Extents of an output are stored. Also sent at the start for the results of an earlier run. */
  | {
      readonly kind: 'extents-stored';
      readonly output: number;
      readonly extents: readonly OutputExtentIndex[];
    }
  /** Extents of an output do not match their digests. */
  | {
      readonly kind: 'extents-lost';
      readonly output: number;
      readonly extents: readonly OutputExtentIndex[];
    }
  | { readonly kind: 'sealed'; readonly output: number }
  /** Time has passed: other peers may repeat slow tasks. */
  | { readonly kind: 'tick' }
  /** Give no more leases; running ones may finish. */
  | { readonly kind: 'drain' };

export type ScheduleEffect =
  /** `peer` runs the task for those of its extents (by index in the task) that are not stored. */
  | {
      readonly kind: 'lease';
      readonly peer: PeerId;
      readonly task: number;
      readonly extents: readonly TaskExtentIndex[];
    }
  /** Another peer has answered: the lease ends without this peer's answer. */
  | { readonly kind: 'release'; readonly peer: PeerId; readonly task: number }
  | { readonly kind: 'seal'; readonly output: number }
  | { readonly kind: 'finished' }
  | { readonly kind: 'drained' };

// The cause, such as a full disk or a broken link, may have passed by then.
const CLOSED_MS = 30_000;

export class Schedule {
  readonly #plan: Plan;
  /** For each output, for each extent: 1 once it is stored. */
  readonly #stored: readonly Uint8Array[];
  /** For each output: extents not yet stored. */
  readonly #missing: number[];
  readonly #outputState: ('open' | 'sealing' | 'sealed')[];
  readonly #peers = new Map<PeerId, Backlog>();
  readonly #inputs: TaskInputs;
  readonly #pinning: Pinning;
  /** Leases of each task, over all peers. */
  readonly #holders: Uint8Array;
  /** Written extents of each task; they are stored soon, or lost and recomputed. */
  readonly #written = new Map<number, Set<TaskExtentIndex>>();
  /** Tasks in no peer's queue: no peer has space for them, or none is connected. */
  #unassigned: number;
  #limit: Limit | undefined;
  #startMs: number | undefined;
  #leases = 0;
  #draining = false;
  #ended = false;
  #nowMs = 0;

  /** @param workersDownload whether each machine downloads the source bytes of its tasks */
  constructor(plan: Plan, workersDownload = false, pinning: Pinning = 'loose') {
    this.#pinning = pinning;
    this.#plan = plan;
    this.#stored = plan.outputs.map((output) => new Uint8Array(output.extents.length));
    this.#missing = plan.outputs.map((output) => output.extents.length);
    this.#outputState = plan.outputs.map(() => 'open');
    this.#holders = new Uint8Array(plan.tasks.length);
    this.#unassigned = plan.tasks.length;
    this.#inputs = new TaskInputs(plan.tasks, workersDownload);
  }

  /** @param nowMs milliseconds of a monotonic clock */
  step(event: ScheduleEvent, nowMs: number): ScheduleEffect[] {
    this.#nowMs = nowMs;
    const released = this.#take(event);
    return this.#ended
      ? released
      : [...released, ...this.#assign(), ...this.#sealFull(), ...this.#end()];
  }

  /** The tasks of each connected peer. A task that two are computing counts for the faster one. */
  shares(): ReadonlyMap<PeerId, readonly number[]> {
    const bySpeed = [...this.#peers.values()].sort((a, b) => a.offer.speed - b.offer.speed);
    const fastest = new Map(
      bySpeed.flatMap(({ leased, offer }) => [...leased.keys()].map((task) => [task, offer.peer])),
    );
    return new Map(
      [...this.#peers].map(([id, { leased, queued }]) => [
        id,
        [...[...leased.keys()].filter((task) => fastest.get(task) === id), ...queued.keys()],
      ]),
    );
  }

  /** Outstanding leases, over all peers. */
  get leases(): number {
    return this.#leases;
  }

  /** The extents of a task that must still be computed, by index in the task. */
  wanted(task: number): readonly TaskExtentIndex[] {
    return this.#wanted(task);
  }

  /** Tasks that wait for a peer to join, or for one with more space. */
  get waiting(): number {
    return this.#draining ? 0 : this.#unassigned;
  }

  /** Why the connected workers got no work; undefined if some did, or none is connected. */
  get limit(): Limit | undefined {
    return this.#limit;
  }

  #take(event: ScheduleEvent): ScheduleEffect[] {
    switch (event.kind) {
      case 'peers-joined':
        this.#startMs ??= this.#nowMs;
        for (const offer of event.peers) {
          // A peer that joins again without having left has lost its leases.
          this.#dropPeer(offer.peer);
          this.#peers.set(offer.peer, new Backlog(offer));
        }
        this.#place();
        return [];
      case 'peer-left':
        this.#dropPeer(event.peer);
        this.#place();
        return [];
      case 'task-answered':
        return this.#answered(event.peer, event.task, event.extents);
      case 'task-declined':
        this.#declined(event.peer, event.task);
        return [];
      case 'layers-held':
        this.#inputs.hold(event.peer, event.layers);
        if (this.#peers.size > 0) this.#place();
        return [];
      case 'extents-stored':
        for (const extent of event.extents) this.#mark(event.output, extent, 1);
        return [];
      case 'extents-lost':
        this.#reopen(event.output, event.extents);
        return [];
      case 'sealed':
        this.#outputState[event.output] = 'sealed';
        return [];
      case 'tick':
        this.#openAgain();
        return [];
      case 'drain':
        this.#draining = true;
        return [];
    }
  }

  #dropPeer(id: PeerId): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    for (const task of peer.leased.keys()) this.#unlease(peer, task);
    this.#peers.delete(id);
  }

  /** Ends a peer's lease; the task itself stays as it is. */
  #unlease(peer: Backlog, task: number, isAnswered = false): void {
    peer.unlease(task, isAnswered, this.#nowMs);
    peer.memoryUsed -= this.#task(task).memoryBytes;
    this.#holders[task] = (this.#holders[task] ?? 1) - 1;
    this.#leases--;
  }

  /** Also takes late answers of peers that counted as lost: their extents are still written. */
  #answered(id: PeerId, task: number, extents: readonly TaskExtentIndex[]): ScheduleEffect[] {
    const written = this.#written.get(task) ?? new Set();
    for (const extent of extents) written.add(extent);
    this.#written.set(task, written);
    const isMade = this.#wanted(task).length === 0;
    const effects: ScheduleEffect[] = [];
    for (const [other, peer] of this.#peers) {
      if (isMade) peer.unqueue(task);
      if (!peer.leased.has(task) || (other !== id && !isMade)) continue;
      if (other !== id) effects.push({ kind: 'release', peer: other, task });
      this.#unlease(peer, task, other === id);
    }
    // An extent was lost after the lease had been given: it must be recomputed.
    if (!isMade) this.#place();
    return effects;
  }

  #declined(id: PeerId, task: number): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    peer.closedUntilMs = this.#nowMs + CLOSED_MS;
    if (peer.leased.has(task)) this.#unlease(peer, task);
    this.#place();
  }

  #openAgain(): void {
    let isOpened = false;
    for (const peer of this.#peers.values()) {
      if (peer.closedUntilMs === 0 || this.#nowMs < peer.closedUntilMs) continue;
      peer.closedUntilMs = 0;
      isOpened = true;
    }
    if (isOpened) this.#place();
  }

  #mark(output: number, extent: OutputExtentIndex, value: 0 | 1): void {
    const stored = this.#stored[output];
    assert(stored !== undefined && extent < stored.length, `no extent ${extent} in ${output}`);
    if (stored[extent] === value) return;
    stored[extent] = value;
    this.#missing[output] = (this.#missing[output] ?? 0) + (value === 1 ? -1 : 1);
  }

  #reopen(output: number, extents: readonly OutputExtentIndex[]): void {
    this.#outputState[output] = 'open';
    for (const extent of extents) {
      this.#mark(output, extent, 0);
      const task = this.#plan.outputs[output]?.extents[extent]?.task;
      assert(task !== undefined, `extent ${extent} of output ${output} belongs to no task`);
      this.#task(task).extents.forEach(({ placements }, index) => {
        const isIt = placements.some((place) => place.output === output && place.extent === extent);
        if (isIt) this.#written.get(task)?.delete(index);
      });
    }
    this.#place();
  }

  /** Takes time in proportion to the tasks, so only rare events lead here. */
  #place(): void {
    const peers = [...this.#peers.values()];
    const open = peers.flatMap(({ offer, closedUntilMs }) => (closedUntilMs === 0 ? [offer] : []));
    const waiting = [...this.#plan.tasks.keys()].filter((task) => this.#waits(task));
    const { tasks, unplaced, limit } = placeTasks(this.#inputs, waiting, open);
    for (const peer of peers) {
      peer.queue(tasks.get(peer.offer.peer) ?? [], (task) => this.#inputs.loadOn(peer.offer, task));
      peer.isSpare = limit !== undefined && !peer.offer.isLocal;
    }
    this.#unassigned = unplaced.length;
    this.#limit = peers.some(({ isSpare, load }) => isSpare && load.tasks > 0) ? undefined : limit;
  }

  #waits(task: number): boolean {
    return this.#holders[task] === 0 && this.#wanted(task).length > 0;
  }

  #assign(): ScheduleEffect[] {
    if (this.#draining) return [];
    const effects: ScheduleEffect[] = [];
    for (const peer of this.#peers.values()) {
      const { leasesMax, leaseBatch = 1 } = peer.offer;
      if (peer.closedUntilMs > 0 || peer.leased.size > Math.max(0, leasesMax - leaseBatch))
        continue;
      for (let task = this.#next(peer); task !== undefined; task = this.#next(peer)) {
        effects.push(this.#lease(peer, task));
      }
    }
    return effects;
  }

  #lease(peer: Backlog, task: number): ScheduleEffect {
    const { offer } = peer;
    for (const each of this.#peers.values()) each.unqueue(task);
    peer.lease(task, this.#inputs.loadOn(offer, task), this.#nowMs);
    peer.memoryUsed += this.#task(task).memoryBytes;
    this.#holders[task] = (this.#holders[task] ?? 0) + 1;
    this.#leases++;
    this.#inputs.give(offer.peer, task);
    return { kind: 'lease', peer: offer.peer, task, extents: this.#wanted(task) };
  }

  /** The next task of the peer's queue, or else one of another peer; undefined if it has no space for it. */
  #next(peer: Backlog): number | undefined {
    if (peer.leased.size >= Math.max(1, peer.offer.leasesMax)) return undefined;
    while (peer.first !== undefined && !this.#waits(peer.first)) peer.unqueue(peer.first);
    const task =
      peer.first ??
      takeOver(peer, {
        peers: [...this.#peers.values()],
        inputs: this.#inputs,
        pinning: this.#pinning,
        holders: this.#holders,
        isWanted: (each) => this.#wanted(each).length > 0,
        nowMs: this.#nowMs,
        startMs: this.#startMs ?? this.#nowMs,
      });
    if (task === undefined) return undefined;
    // A peer that holds nothing has space for any task.
    const memoryBytes = peer.memoryUsed + this.#task(task).memoryBytes;
    return peer.leased.size === 0 || memoryBytes <= peer.offer.memoryBytes ? task : undefined;
  }

  /** The task's extents, by index, that some output lacks and that are not written yet. */
  #wanted(task: number): TaskExtentIndex[] {
    const written = this.#written.get(task);
    const isLacking = ({ output, extent }: Placement): boolean =>
      this.#stored[output]?.[extent] !== 1;
    const wanted: TaskExtentIndex[] = [];
    this.#task(task).extents.forEach(({ placements }, index) => {
      if (written?.has(index) !== true && placements.some(isLacking)) wanted.push(index);
    });
    return wanted;
  }

  #task(index: number): Task {
    const task = this.#plan.tasks[index];
    assert(task !== undefined, `the plan has no task ${index}`);
    return task;
  }

  #sealFull(): ScheduleEffect[] {
    const effects: ScheduleEffect[] = [];
    this.#outputState.forEach((state, output) => {
      if (state !== 'open' || this.#missing[output] !== 0 || this.#draining) return;
      this.#outputState[output] = 'sealing';
      effects.push({ kind: 'seal', output });
    });
    return effects;
  }

  #end(): ScheduleEffect[] {
    if (this.#outputState.every((state) => state === 'sealed')) {
      this.#ended = true;
      return [{ kind: 'finished' }];
    }
    const sealing = this.#outputState.includes('sealing');
    if (this.#draining && this.#leases === 0 && !sealing) {
      this.#ended = true;
      return [{ kind: 'drained' }];
    }
    return [];
  }
}
