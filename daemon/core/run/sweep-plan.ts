/**
 * Plans the transfers of one sweep through a streamed source. `quantd plan` counts them, and a run executes them.
 *
 *   segments + windows + disk space ──▶ planSweep ──▶ what to download, hash and delete before each window
 *
 * A file can only be hashed from its start, but its layers may be in any order. A segment that is read out of order
 * stays on the disk for its second use if there is space, and is downloaded again otherwise. Every file is hashed to
 * its end before its last window runs.
 */

import { totalBytes } from './byte-ranges.ts';
import type { Segment, SegmentsByFile } from './segments.ts';
import type { LayerWindow } from './windows.ts';

export interface StreamState {
  readonly stored: ReadonlySet<Segment>;
  /** For each file that has been read, the number of segments that its hash has passed. */
  readonly hashed: ReadonlyMap<string, number>;
}

export interface SweepSpace {
  /** The space for segments. Those of the running windows are stored even if they exceed it. */
  readonly spaceBytes: number;
  /** How much may stay on the disk for the next sweep. */
  readonly keptBytes: number;
}

export interface SweepRequest extends StreamState, SweepSpace {
  readonly segments: SegmentsByFile;
  readonly windows: readonly LayerWindow[];
  /** Whether the transfers of a window take place while the one before it runs. */
  readonly prefetches: boolean;
  /** Other machines keep these for the whole run. While one is read it has space here too, in case its machine is lost. */
  readonly pooled: ReadonlySet<Segment>;
}

export interface Transfer {
  /** `hash` continues the hash of their file; `check` compares them with their first download, or records that. */
  readonly kind: 'download' | 'hash' | 'check' | 'delete';
  readonly segments: readonly Segment[];
}

/** `stored` and `hashed` describe the end of the sweep. */
export interface SweepPlan extends StreamState {
  /** The transfers before each window. */
  readonly steps: readonly (readonly Transfer[])[];
  /** The transfers after the last window. */
  readonly ending: readonly Transfer[];
  readonly peakBytes: number;
  readonly downloadBytes: number;
}

export function planSweep(request: SweepRequest): SweepPlan {
  const { windows, prefetches } = request;
  const sweep = new SimulatedSweep(request);
  const steps = windows.map((_, step) => sweep.planStep(step, prefetches ? step - 1 : step));
  const ending = sweep.planStep(windows.length, windows.length);
  const { stored, hashed, peakBytes, downloadBytes } = sweep;
  return { steps, ending, stored, hashed, peakBytes, downloadBytes };
}

class SimulatedSweep {
  readonly stored = new Set<Segment>();
  readonly hashed: Map<string, number>;
  peakBytes = 0;
  downloadBytes = 0;
  readonly #request: SweepRequest;
  /** The steps that read each segment, ascending. */
  readonly #uses = new Map<Segment, number[]>();
  /** The segments that each step reads. */
  readonly #reads: Segment[][];
  /** The step in which the hash has to pass a segment. Those before it in the file are passed with it. */
  readonly #hashSteps = new Map<Segment, number>();
  readonly #unhashed = new Set<Segment>();
  readonly #kept = new Set<Segment>();
  #storedBytes = 0;
  #reservedBytes = 0;
  #transfers: Transfer[] = [];
  #step = 0;
  /** The first window that has not ended. */
  #running = 0;

  constructor(request: SweepRequest) {
    const { segments, windows } = request;
    this.#request = request;
    this.hashed = new Map(request.hashed);
    this.#reads = windows.map(() => []);
    const steps = new Map(windows.map((window, step) => [window, step]));
    for (const segment of [...segments.values()].flat()) {
      const uses = [...segment.readers].flatMap((window) => steps.get(window) ?? []);
      uses.sort((a, b) => a - b);
      this.#uses.set(segment, uses);
      for (const step of uses) this.#reads[step]?.push(segment);
    }
    for (const [file, own] of segments) this.#scheduleHash(file, own);
    for (const segment of request.stored) this.#store(segment);
    this.#chooseKept();
  }

  planStep(step: number, running: number): Transfer[] {
    this.#transfers = [];
    this.#step = step;
    this.#running = running;
    this.#deleteUseless([...this.stored]);
    const reads = this.#reads[step] ?? [];
    this.#reservedBytes = Math.max(this.#pooledBytes(running), this.#pooledBytes(step));
    this.#download(reads);
    for (const { file } of reads) this.hashed.set(file, this.hashed.get(file) ?? 0);
    for (const [file, count] of this.hashed) this.#advanceHash(file, count);
    this.#add('check', reads);
    return this.#transfers;
  }

  #scheduleHash(file: string, all: readonly Segment[]): void {
    const uses = all.flatMap((segment) => this.#uses.get(segment) ?? []);
    const rest = all.slice(this.hashed.get(file) ?? 0);
    const last = rest.at(-1);
    if (last === undefined || (uses.length === 0 && !this.hashed.has(file))) return;
    for (const segment of rest) this.#unhashed.add(segment);
    for (const { segment, step } of findReadInOrder(rest, this.#uses))
      this.#hashSteps.set(segment, step);
    const lastUse = uses.reduce((latest, step) => Math.max(latest, step), 0);
    this.#hashSteps.set(last, this.#hashSteps.get(last) ?? lastUse);
  }

  /** The first windows free their space first, while the outputs are still small. */
  #chooseKept(): void {
    const firstLayer = ({ readers }: Segment): number =>
      Math.min(...[...readers].map(({ from, to }) => (from < to ? from : Number.MAX_VALUE)));
    const read = this.#local([...this.#uses.keys()]).filter(({ readers }) => readers.size > 0);
    let room = this.#request.keptBytes;
    for (const segment of read.sort((a, b) => firstLayer(a) - firstLayer(b))) {
      room -= segment.bytes;
      if (room >= 0) this.#kept.add(segment);
    }
  }

  #advanceHash(file: string, count: number): void {
    const rest = this.#request.segments.get(file)?.slice(count) ?? [];
    const due = rest.findLastIndex((each) => (this.#hashSteps.get(each) ?? Infinity) <= this.#step);
    for (const [at, segment] of rest.entries()) {
      const comesLater = !this.stored.has(segment) && this.#nextUse(segment) !== undefined;
      if (at > due && comesLater) return;
      this.#download([segment]);
      this.#add('hash', [segment]);
      this.hashed.set(file, count + at + 1);
      this.#unhashed.delete(segment);
      this.#deleteUseless([segment]);
    }
  }

  /** Stored segments are listed too, since an interrupted run may have left them incomplete. */
  #download(segments: readonly Segment[]): void {
    const missing = segments.filter((segment) => !this.stored.has(segment));
    const bytes = totalBytes(this.#local(missing)) + this.#reservedBytes;
    if (bytes > 0) this.#makeSpace(bytes);
    for (const segment of missing) this.#store(segment);
    this.peakBytes = Math.max(this.peakBytes, this.#storedBytes + this.#reservedBytes);
    this.downloadBytes += totalBytes(missing);
    this.#add('download', segments);
  }

  /** Deletes the segments that are needed last. */
  #makeSpace(bytes: number): void {
    const fits = (): boolean => this.#storedBytes + bytes <= this.#request.spaceBytes;
    if (fits()) return;
    const spare = this.#local([...this.stored]).filter(
      (segment) => this.#neededAt(segment) > this.#step,
    );
    for (const segment of spare.sort((a, b) => this.#neededAt(a) - this.#neededAt(b)).reverse()) {
      if (!fits()) this.#delete(segment);
    }
  }

  /** Windows come before the hash, and the hash before the next sweep. Infinity if nothing needs it. */
  #neededAt(segment: Segment): number {
    const steps = this.#reads.length;
    const later = this.#kept.has(segment) ? steps + 2 : Infinity;
    return this.#nextUse(segment) ?? (this.#unhashed.has(segment) ? steps + 1 : later);
  }

  #nextUse(segment: Segment): number | undefined {
    return this.#uses.get(segment)?.find((step) => step >= this.#running);
  }

  #deleteUseless(segments: readonly Segment[]): void {
    for (const segment of this.#local(segments))
      if (this.#neededAt(segment) === Infinity) this.#delete(segment);
  }

  #local(segments: readonly Segment[]): Segment[] {
    return segments.filter((segment) => !this.#request.pooled.has(segment));
  }

  #pooledBytes(step: number): number {
    const reads = this.#reads[step] ?? [];
    return totalBytes(reads) - totalBytes(this.#local(reads));
  }

  #store(segment: Segment): void {
    this.stored.add(segment);
    if (!this.#request.pooled.has(segment)) this.#storedBytes += segment.bytes;
    this.peakBytes = Math.max(this.peakBytes, this.#storedBytes);
  }

  #delete(segment: Segment): void {
    this.stored.delete(segment);
    this.#storedBytes -= segment.bytes;
    this.#add('delete', [segment]);
  }

  #add(kind: Transfer['kind'], segments: readonly Segment[]): void {
    if (segments.length > 0) this.#transfers.push({ kind, segments });
  }
}

interface OrderedRead {
  readonly segment: Segment;
  readonly step: number;
  /** The bytes of this read and of all before it. */
  readonly bytes: number;
  readonly previous: OrderedRead | undefined;
}

/**
 * Finds the most bytes that the windows read in file order, as a heaviest non-decreasing subsequence. The hash follows
 * those, so a file that starts with `lm_head` downloads that early, instead of keeping all layers until the end.
 */
function findReadInOrder(
  segments: readonly Segment[],
  uses: ReadonlyMap<Segment, readonly number[]>,
): OrderedRead[] {
  const bestByStep = new Map<number, OrderedRead>();
  const findBest = (stepMax: number): OrderedRead | undefined => {
    let best: OrderedRead | undefined;
    for (const read of bestByStep.values())
      if (read.step <= stepMax && read.bytes > (best?.bytes ?? 0)) best = read;
    return best;
  };
  for (const segment of segments) {
    const step = uses.get(segment)?.[0];
    if (step === undefined) continue;
    const previous = findBest(step);
    const bytes = segment.bytes + (previous?.bytes ?? 0);
    bestByStep.set(step, { segment, step, bytes, previous });
  }
  const reads: OrderedRead[] = [];
  for (let read = findBest(Infinity); read; read = read.previous) reads.push(read);
  return reads;
}
