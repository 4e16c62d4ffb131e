/**
 * Decides which peer runs which task and when an output is sealed, without IO.
 *
 *   event + time ──▶ step ──▶ effects
 *
 * It only decides: roles/quantize/coordinator.ts sends it events and carries out the effects. A task is
 * finished when every placement of its extents is stored, however often, by whom and in which order it was
 * computed. Read next: placement.ts (who computes what).
 */

import { assert } from '../../util/assert.ts';
import type { OutputExtentIndex, TaskExtentIndex } from '../plan/extent-list.ts';
import type { Plan, Task } from '../plan/plan.ts';
import { layerOf, placeTasks } from './placement.ts';

export type PeerId = string;

/** What a peer offers to a run. */
export interface PeerOffer {
  readonly peer: PeerId;
  /** Leases that it may hold at a time, and the memory that they may take together. */
  readonly leasesMax: number;
  readonly memoryBytes: number;
  /** Work per time, to compare peers with; with 0 it gets only tasks that read no source. */
  readonly speed: number;
  /** Source bytes it has space for; a peer that reads SOURCE itself needs none. */
  readonly diskBytes: number;
  /** Whether it reads SOURCE itself: only such a peer can make tensors that have no source. */
  readonly isLocal: boolean;
}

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
  /** The peer has the source of these layers, from measuring them; may be sent at any time. */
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

interface Peer extends PeerOffer {
  /** When each lease was given. */
  readonly leased: Map<number, number>;
  /** Waiting tasks that are placed on it, in the order of the plan. */
  queue: number[];
  memoryUsed: number;
  /** After it declined a task it gets none until this time; 0 while it is open. */
  closedUntilMs: number;
  readonly joinedMs: number;
  bytesAnswered: number;
  answeredMs: number;
}

// A lease that is older than this, and than a few leases of the peer that would repeat it, is
// given to an idle peer as well. Below it, what looks slow is the machine's other work.
const OVERTAKE_MS = 10_000;
const OVERTAKE_LEASES = 4;
// An idle peer takes waiting tasks of one that would need longer than this for those it has.
const TAKE_OVER_MS = 20_000;
// The cause, such as a full disk or a broken link, may have passed by then.
const CLOSED_MS = 30_000;
// A third copy of a task gains nothing over the second.
const HOLDERS_MAX = 2;

export class Schedule {
  readonly #plan: Plan;
  /** For each output, for each extent: 1 once it is stored. */
  readonly #stored: readonly Uint8Array[];
  /** For each output: extents not yet stored. */
  readonly #missing: number[];
  readonly #outputState: ('open' | 'sealing' | 'sealed')[];
  readonly #peers = new Map<PeerId, Peer>();
  /** Tasks whose source a peer reported to have. */
  readonly #held = new Map<PeerId, ReadonlySet<number>>();
  /** By peer, also if it left: tasks whose source bytes it was sent, and still has. */
  readonly #given = new Map<PeerId, Set<number>>();
  /** Leases of each task, over all peers. */
  readonly #holders: Uint8Array;
  /** Written extents of each task; they are stored soon, or lost and recomputed. */
  readonly #written = new Map<number, Set<TaskExtentIndex>>();
  /** Tasks in no peer's queue: no peer has space for them, or none is connected. */
  #unassigned: number[] = [];
  readonly #largestBytes: number;
  #leases = 0;
  #draining = false;
  #ended = false;
  #nowMs = 0;

  constructor(plan: Plan) {
    this.#plan = plan;
    this.#stored = plan.outputs.map((output) => new Uint8Array(output.extents.length));
    this.#missing = plan.outputs.map((output) => output.extents.length);
    this.#outputState = plan.outputs.map(() => 'open');
    this.#holders = new Uint8Array(plan.tasks.length);
    this.#unassigned = plan.tasks.map((_, task) => task);
    this.#largestBytes = plan.tasks.reduce((max, { group }) => Math.max(max, group.sourceBytes), 0);
  }

  /** @param nowMs milliseconds of a monotonic clock */
  step(event: ScheduleEvent, nowMs: number): ScheduleEffect[] {
    this.#nowMs = nowMs;
    const released = this.#take(event);
    return this.#ended
      ? released
      : [...released, ...this.#assign(), ...this.#sealFull(), ...this.#end()];
  }

  /** The tasks in the queue of each connected peer. */
  shares(): ReadonlyMap<PeerId, readonly number[]> {
    return new Map(
      [...this.#peers].map(([id, { leased, queue }]) => [id, [...leased.keys(), ...queue]]),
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
    return this.#draining ? 0 : this.#unassigned.length;
  }

  #take(event: ScheduleEvent): ScheduleEffect[] {
    switch (event.kind) {
      case 'peers-joined':
        for (const offer of event.peers) this.#addPeer(offer);
        this.#place();
        return [];
      case 'peer-left':
        this.#dropPeer(event.peer);
        return [];
      case 'task-answered':
        return this.#answered(event.peer, event.task, event.extents);
      case 'task-declined':
        this.#declined(event.peer, event.task);
        return [];
      case 'layers-held':
        this.#hold(event.peer, new Set(event.layers));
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

  #addPeer(offer: PeerOffer): void {
    // A peer that joins again without having left has lost its leases.
    this.#dropPeer(offer.peer);
    this.#peers.set(offer.peer, {
      ...offer,
      leased: new Map(),
      queue: [],
      memoryUsed: 0,
      closedUntilMs: 0,
      joinedMs: this.#nowMs,
      bytesAnswered: 0,
      answeredMs: this.#nowMs,
    });
  }

  #dropPeer(id: PeerId): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    for (const task of peer.leased.keys()) this.#unlease(peer, task);
    this.#peers.delete(id);
    this.#place();
  }

  /** Ends a peer's lease; the task itself stays as it is. */
  #unlease(peer: Peer, task: number): void {
    peer.leased.delete(task);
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
    for (const peer of this.#peers.values()) {
      if (!peer.leased.has(task)) continue;
      if (peer.peer === id) {
        peer.bytesAnswered += this.#task(task).group.sourceBytes;
        peer.answeredMs = this.#nowMs;
      } else if (isMade) effects.push({ kind: 'release', peer: peer.peer, task });
      else continue;
      this.#unlease(peer, task);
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

  #hold(peer: PeerId, layers: ReadonlySet<number>): void {
    const given = this.#given.get(peer) ?? new Set();
    this.#given.set(peer, given);
    const held = new Set<number>();
    this.#held.set(peer, held);
    this.#plan.tasks.forEach(({ tensor }, task) => {
      const layer = layerOf(tensor.name);
      if (layer === undefined || !layers.has(layer)) return;
      given.add(task);
      held.add(task);
    });
    this.#place();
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

  /** Gives every waiting task to a peer: one that has its source, otherwise as placement.ts says. */
  #place(): void {
    const open = [...this.#peers.values()].filter(({ closedUntilMs }) => closedUntilMs === 0);
    for (const peer of this.#peers.values()) peer.queue = [];
    this.#unassigned = [];
    const homes = new Map<number, Peer>();
    const loads = new Map<Peer, number>();
    const free: number[] = [];
    const waiting = this.#plan.tasks.flatMap((_, task) => (this.#waits(task) ? [task] : []));
    for (const task of waiting) {
      const home = this.#preferredPeer(task, open, loads);
      if (home !== undefined) homes.set(task, home);
      else if (this.#task(task).group.ranges.length > 0) free.push(task);
    }
    const placed = placeTasks(
      this.#plan.tasks,
      free,
      open.map((peer) => ({ peer: peer.peer, speed: peer.speed, spaceBytes: this.#space(peer) })),
    );
    for (const task of waiting) {
      const home = homes.get(task) ?? this.#peers.get(placed.get(task) ?? '');
      (home?.queue ?? this.#unassigned).push(task);
    }
  }

  #waits(task: number): boolean {
    return this.#holders[task] === 0 && this.#wanted(task).length > 0;
  }

  /**
   * For a task without a source, a peer that reads SOURCE; otherwise one that already has its bytes, and of
   * several the one that would finish first, given `loads`.
   */
  #preferredPeer(task: number, open: readonly Peer[], loads: Map<Peer, number>): Peer | undefined {
    const { ranges, sourceBytes } = this.#task(task).group;
    if (ranges.length === 0) return open.find(({ isLocal }) => isLocal);
    const timeWith = (peer: Peer): number => ((loads.get(peer) ?? 0) + sourceBytes) / peer.speed;
    const [home] = open
      .filter(
        // A peer that reads SOURCE has all of it, unless it is told to hold layers like the others.
        ({ peer, isLocal, speed }) =>
          speed > 0 && (isLocal ? this.#held : this.#given).get(peer)?.has(task) === true,
      )
      .sort((a, b) => timeWith(a) - timeWith(b));
    if (home !== undefined) loads.set(home, (loads.get(home) ?? 0) + sourceBytes);
    return home;
  }

  /** How many more source bytes the peer may get. */
  #space({ peer, isLocal, diskBytes }: PeerOffer): number {
    if (isLocal) return Number.MAX_SAFE_INTEGER;
    let space = diskBytes;
    for (const task of this.#given.get(peer) ?? []) space -= this.#task(task).group.sourceBytes;
    return Math.max(0, space);
  }

  #assign(): ScheduleEffect[] {
    if (this.#draining) return [];
    const effects: ScheduleEffect[] = [];
    for (const peer of this.#peers.values()) {
      if (peer.closedUntilMs > 0) continue;
      for (let task = this.#next(peer); task !== undefined; task = this.#next(peer)) {
        effects.push(this.#lease(peer, task));
      }
    }
    return effects;
  }

  #lease(peer: Peer, task: number): ScheduleEffect {
    peer.leased.set(task, this.#nowMs);
    peer.memoryUsed += this.#task(task).memoryBytes;
    this.#holders[task] = (this.#holders[task] ?? 0) + 1;
    this.#leases++;
    const given = this.#given.get(peer.peer) ?? new Set();
    this.#given.set(peer.peer, given.add(task));
    return { kind: 'lease', peer: peer.peer, task, extents: this.#wanted(task) };
  }

  /** The next task of the peer's queue; undefined if there is none or no space for it. */
  #next(peer: Peer): number | undefined {
    while (peer.queue.length > 0 && !this.#waits(peer.queue[0] ?? 0)) peer.queue.shift();
    const [task] = peer.queue;
    if (task !== undefined) {
      if (!this.#hasSpaceFor(peer, task)) return undefined;
      peer.queue.shift();
      return task;
    }
    if (peer.speed === 0) return undefined;
    return this.#takeOver(peer) ?? this.#overtake(peer);
  }

  /** A peer that holds nothing has space for any task. */
  #hasSpaceFor(peer: Peer, task: number): boolean {
    if (peer.leased.size === 0) return true;
    return (
      peer.leased.size < peer.leasesMax &&
      peer.memoryUsed + this.#task(task).memoryBytes <= peer.memoryBytes
    );
  }

  /** The last task of a peer that is too slow for all that waits for it. */
  #takeOver(idle: Peer): number | undefined {
    for (const peer of this.#peers.values()) {
      const task = peer.queue.at(-1);
      if (peer === idle || task === undefined || !this.#isBehind(peer)) continue;
      if (!this.#waits(task) || !this.#canBeGiven(idle, task)) continue;
      peer.queue.pop();
      return task;
    }
    return undefined;
  }

  #isBehind({ queue, joinedMs, bytesAnswered }: Peer): boolean {
    const elapsedMs = this.#nowMs - joinedMs;
    if (elapsedMs < OVERTAKE_MS) return false;
    const bytes = queue.reduce((sum, task) => sum + this.#task(task).group.sourceBytes, 0);
    return bytes * elapsedMs > TAKE_OVER_MS * bytesAnswered;
  }

  /** The oldest lease of another peer, if it is old compared with what `idle` itself takes for one. */
  #overtake(idle: Peer): number | undefined {
    if (idle.leased.size >= idle.leasesMax) return undefined;
    let oldest: number | undefined;
    let sinceMs = this.#nowMs - OVERTAKE_MS;
    for (const peer of this.#peers.values()) {
      if (peer === idle) continue;
      for (const [task, givenMs] of peer.leased) {
        const isFree = (this.#holders[task] ?? 0) < HOLDERS_MAX && !idle.leased.has(task);
        if (givenMs >= sinceMs || !isFree || !this.#canBeGiven(idle, task)) continue;
        if (this.#nowMs - givenMs < OVERTAKE_LEASES * this.#leaseMs(idle)) continue;
        oldest = task;
        sinceMs = givenMs;
      }
    }
    return oldest;
  }

  /** How long this peer takes for a lease of the largest row group, as far as it has shown. */
  #leaseMs({ joinedMs, answeredMs, bytesAnswered, leasesMax }: Peer): number {
    if (bytesAnswered === 0) return Number.POSITIVE_INFINITY;
    return (leasesMax * this.#largestBytes * (answeredMs - joinedMs)) / bytesAnswered;
  }

  #canBeGiven(peer: Peer, task: number): boolean {
    const { ranges, sourceBytes } = this.#task(task).group;
    if (ranges.length === 0) return peer.isLocal;
    const has = this.#given.get(peer.peer)?.has(task) === true;
    return (has || sourceBytes <= this.#space(peer)) && this.#hasSpaceFor(peer, task);
  }

  /** The task's extents, by index, that some output lacks and that are not written yet. */
  #wanted(task: number): TaskExtentIndex[] {
    const written = this.#written.get(task);
    return this.#task(task).extents.flatMap(({ placements }, index) =>
      written?.has(index) !== true &&
      placements.some(({ output, extent }) => this.#stored[output]?.[extent] !== 1)
        ? [index]
        : [],
    );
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
