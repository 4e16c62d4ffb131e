/**
 * Tracks which layers are measured for one group of chunks, and which must still run.
 *
 *   leases, stored sums ──▶ GroupProgress ──▶ ranges of layers to lease, activations to keep
 *                                                                  (read next: measurement.ts)
 *
 * Boundary b is before layer b. The coordinator has the activations before the first layer, for every machine. Those
 * at the end of a lease are identified by the lease's number: a replay leaves a new copy with the
 * same bytes.
 */

import type { ActivationInput } from './measurement-events.ts';
import type { Stage } from './stages.ts';

export interface Lease {
  readonly lease: number;
  readonly peer: string;
  readonly group: number;
  /** The layers [from, to). */
  readonly from: number;
  readonly to: number;
  /** Those of them whose sums are wanted. */
  collect: readonly number[];
  /** Whether the activations at `to` are kept after the lease; false at the end or where the model cannot be split. */
  readonly leavesState: boolean;
  /** How many chunks of the group were excluded when the lease was given. */
  readonly excluded: number;
  /** `over`: cancelled or declined; `lost`: the peer left, and all that it had computed is gone. */
  phase: 'running' | 'done' | 'over' | 'lost';
  /** Whether the activations exist and are not released. */
  hasState: boolean;
  /** The leases whose activations at `from` the peer was told to read. */
  inputs: readonly Lease[];
}

/** Consecutive layers within one stage. */
export interface LayerRange {
  readonly from: number;
  readonly to: number;
  readonly stage: Stage;
}

/** What must be done if the peer `lost` left. */
interface Look {
  readonly lost: string | undefined;
  /** By layer: it must run, and no lease runs it. */
  readonly isRun: Uint8Array;
  /** By boundary: a layer that must run, or a running lease, reads the activations there. */
  readonly isRead: Uint8Array;
}

export class GroupProgress {
  /** Leases that run, hold activations, or whose sums are on their way. */
  leases: Lease[] = [];
  /** Excluded chunks by index in the group, ascending. */
  excluded: readonly number[] = [];
  readonly #chunks: number;
  readonly #stored: Uint8Array;
  readonly #results: readonly number[];
  readonly #firstLayer: number;
  #missing: number;

  /** @param results the layers that have sums */
  constructor(
    chunks: number,
    layers: number,
    results = [...Array(layers).keys()] as readonly number[],
    firstLayer = 0,
  ) {
    this.#firstLayer = firstLayer;
    this.#chunks = chunks;
    this.#results = results;
    this.#stored = new Uint8Array(layers).fill(1);
    for (const layer of results) this.#stored[layer] = 0;
    this.#missing = results.length;
  }

  /** The number of chunks that are not excluded. */
  get chunks(): number {
    return this.#chunks - this.excluded.length;
  }

  get isComplete(): boolean {
    return this.#missing === 0;
  }

  /** A group without chunks has empty sums: nothing must run. */
  get isEmpty(): boolean {
    return this.chunks === 0;
  }

  /** Whether no lease has started what the group lacks. */
  get isFresh(): boolean {
    return !this.isComplete && this.leases.length === 0;
  }

  hasStored(layer: number): boolean {
    return this.#stored[layer] === 1;
  }

  /** @returns whether the sums were missing until now */
  store(layer: number): boolean {
    if (this.#stored[layer] !== 0) return false;
    this.#stored[layer] = 1;
    this.#missing--;
    return true;
  }

  /** @returns whether the sums were stored until now */
  lose(layer: number): boolean {
    // A group without chunks has no sums, and nothing would run it again.
    if (this.#stored[layer] !== 1 || this.isEmpty) return false;
    this.#stored[layer] = 0;
    this.#missing++;
    // The lease that has delivered them will not do so again.
    for (const lease of this.leases) lease.collect = lease.collect.filter((each) => each !== layer);
    return true;
  }

  /** Excludes chunks, which makes all stored sums of the group invalid. @returns whether any was new */
  exclude(chunks: readonly number[]): boolean {
    const valid = chunks.filter((chunk) => chunk >= 0 && chunk < this.#chunks);
    const excluded = new Set([...this.excluded, ...valid]);
    if (excluded.size === this.excluded.length) return false;
    this.excluded = [...excluded].sort((a, b) => a - b);
    for (const layer of this.#results) this.#stored[layer] = 0;
    this.#missing = this.#results.length;
    return true;
  }

  /** Whether activations at the boundary exist, or will be computed from existing ones. */
  isLive(boundary: number): boolean {
    return (
      boundary === this.#firstLayer || this.sources(boundary).some((lease) => this.#isFed(lease))
    );
  }

  /** Whether a lease waits for activations that no lease computes. */
  isStarved(lease: Lease): boolean {
    return lease.phase === 'running' && !this.isLive(lease.from);
  }

  #isFed(lease: Lease): boolean {
    return lease.phase === 'done' || this.isLive(lease.from);
  }

  /** Leases that have left activations at the boundary, then those that will. */
  sources(boundary: number): Lease[] {
    const leaving = this.leases.filter(({ to, leavesState }) => to === boundary && leavesState);
    return [
      ...leaving.filter(({ phase, hasState }) => phase === 'done' && hasState),
      ...leaving.filter(({ phase }) => phase === 'running'),
    ];
  }

  /** Leases whose input now comes from other leases than their peer was told. */
  rerouted(): Lease[] {
    return this.leases.filter((lease) => {
      if (lease.phase !== 'running' || lease.from === this.#firstLayer) return false;
      const previous = lease.inputs;
      lease.inputs = this.sources(lease.from);
      const isSame = lease.inputs.every((input) => previous.includes(input));
      return !isSame || lease.inputs.length !== previous.length;
    });
  }

  /** The layers that must run and that no lease runs, split by stages, ascending. */
  ranges(stages: readonly Stage[]): LayerRange[] {
    const { isRun } = this.#look();
    const ranges: LayerRange[] = [];
    for (const stage of stages) {
      for (let from = stage.from; from < stage.to; from++) {
        if (isRun[from] !== 1) continue;
        let to = from + 1;
        while (to < stage.to && isRun[to] === 1) to++;
        ranges.push({ from, to, stage });
        from = to;
      }
    }
    return ranges;
  }

  /** The layers in [from, to) whose sums are neither stored nor expected from a lease. */
  uncollected(from: number, to: number): number[] {
    const layers = Array.from({ length: to - from }, (_, index) => from + index);
    return layers.filter((layer) => !this.hasStored(layer) && !this.#isCollected(layer));
  }

  #isCollected(layer: number, lost?: string): boolean {
    return this.leases.some(({ peer, collect }) => peer !== lost && collect.includes(layer));
  }

  /** A running lease whose sums and activations are no longer wanted. */
  useless(): Lease | undefined {
    const idle = this.leases.filter(
      ({ phase, collect }) =>
        phase === 'running' && collect.every((layer) => this.hasStored(layer)),
    );
    if (idle.length === 0) return undefined;
    const looks = this.#looks();
    return idle.findLast((lease) => {
      const isThere = this.sources(lease.to)[0]?.phase === 'done';
      return !lease.leavesState || isThere || !isRead(lease, looks);
    });
  }

  /** Activations that nothing reads, and that nothing would read if any one other peer left. */
  unneeded(): Lease[] {
    const holding = this.leases.filter(({ hasState }) => hasState);
    if (holding.length === 0) return [];
    const looks = this.#looks();
    return holding.filter((lease) => !isRead(lease, looks));
  }

  /** Forgets finished leases that have nothing left to deliver. */
  prune(): void {
    this.leases = this.leases.filter(
      ({ phase, hasState, collect }) =>
        phase === 'running' ||
        (phase === 'done' && (hasState || collect.some((layer) => !this.hasStored(layer)))),
    );
  }

  /** The current case, and one for each peer that may leave: its loss then costs no other peer's work. */
  #looks(): Look[] {
    const losses = [undefined, ...new Set(this.leases.map(({ peer }) => peer))];
    return losses.map((lost) => this.#look(lost));
  }

  /**
   * From the last layer down: a layer must run if its sums are missing, or if the activations after it are
   * needed and do not exist. `lost` is a peer to leave out.
   */
  #look(lost?: string): Look {
    const layers = this.#stored.length;
    const isRun = new Uint8Array(layers);
    const isRead = new Uint8Array(layers + 1);
    if (this.isEmpty) return { lost, isRun, isRead };
    const leases = this.leases.filter(({ peer }) => peer !== lost);
    for (const { phase, from } of leases) if (phase === 'running') isRead[from] = 1;
    const isThere = (boundary: number): boolean =>
      this.sources(boundary).some(({ peer }) => peer !== lost);
    for (let layer = layers - 1; layer >= this.#firstLayer; layer--) {
      const isMissing = !this.hasStored(layer) && !this.#isCollected(layer, lost);
      if (!isMissing && (isRead[layer + 1] !== 1 || isThere(layer + 1))) continue;
      isRun[layer] = 1;
      isRead[layer] = 1;
    }
    return { lost, isRun, isRead };
  }
}

/** Whether the activations at the end of the lease are read in one of the cases that include its peer. */
function isRead({ peer, to }: Lease, looks: readonly Look[]): boolean {
  return looks.some((look) => look.lost !== peer && look.isRead[to] === 1);
}

/** What a peer is told about the leases whose activations it reads. */
export function activationInputs(inputs: readonly Lease[]): ActivationInput[] {
  return inputs.map(({ peer, lease }) => ({ peer, lease }));
}
