/**
 * Records which machine has made what, for a whole run, so that a miscomputing machine leaves nothing behind.
 *
 *   blocks ──▶ its blocks are made again      layers of a pass ──▶ all results of passes are deleted, and the run restarts
 *
 * Every result of a pass depends on every machine before it in the pipeline, so none of them can be saved.
 */

import type { Contribution } from '../../../proto/events/events.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import type { OutputExtentIndex, OutputExtents } from '../../core/plan/extent-list.ts';
import { addShares, type Share } from './machines.ts';
import { LOCAL_PEER } from './offers.ts';

/** A whole output, its draft, or the part of either that one window makes. */
interface Output extends Pick<MappedOutput, 'file' | 'layout'> {
  readonly extents: OutputExtents<{ readonly offset: number }>;
}

interface OpenOutput {
  readonly output: Output;
  readonly isSealed: boolean;
  storedExtents(): OutputExtentIndex[];
}

export type BlocksShare = Share & Record<'tasks' | 'units' | 'resultBytes', number>;

export interface BlocksWork {
  readonly shares: readonly BlocksShare[];
  readonly units: number;
  /** Whether a machine was caught miscomputing. */
  readonly hasExpelled: boolean;
}

/** Starts the stages of a run again. Its message is for the user. */
export abstract class Restart extends Error {}

export class LostGram extends Restart {
  override readonly name = 'LostGram';
  override readonly message =
    'a machine has left with the Gram matrices of its layers, so the calibration runs again';
}

/** An expelled machine has run layers in this run. */
export class TaintedPasses extends Restart {
  override readonly name = 'TaintedPasses';
  override readonly message =
    'that machine has also run layers, so the run starts again without it';
}

export class Provenance {
  readonly #expelled = new Set<PeerId>();
  readonly #ranLayers = new Set<PeerId>();
  /** By file and machine: the positions of extents. */
  readonly #blocks = new Map<string, Map<PeerId, Set<number>>>();
  /** By file: the positions of extents that it had when it was opened. Any machine may have made them. */
  readonly #openedBytes = new Map<string, number>();
  readonly #resumed = new Map<string, Set<number>>();
  readonly #discards: (() => Promise<unknown>)[] = [];
  /** The checksums of the extents that this machine has made, by their digests. */
  readonly checksums = new Map<string, Uint8Array>();
  #shares: BlocksShare[] = [];
  /** Tokens × layers of all passes. */
  readonly #passWork = { own: 0, all: 0 };
  /** Also those that guests made, or that an earlier run had made too. */
  unitsMade = 0;
  /** Whether outputs that the run opened before a restart are in its way. */
  hasStaleOutputs = false;
  /** Whether a home could not deliver a Gram matrix. From then on the coordinator keeps a copy of all. */
  hasLostGram = false;

  /** Machines that get no more work in this run. */
  get expelled(): ReadonlySet<PeerId> {
    return this.#expelled;
  }

  /** What each machine has quantized. */
  get shares(): readonly BlocksShare[] {
    return this.#shares;
  }

  /** Undefined if this machine has done everything. */
  get contribution(): Contribution | undefined {
    const remainder = (own: number, all: number) => (all > 0 ? 1 - own / all : undefined);
    const ownUnits = this.#shares.find(({ peer }) => peer === LOCAL_PEER)?.units ?? 0;
    const passes = remainder(this.#passWork.own, this.#passWork.all);
    const quantizing = remainder(ownUnits, this.unitsMade);
    return passes || quantizing ? { passes, quantizing } : undefined;
  }

  get hasTaintedPasses(): boolean {
    return [...this.#expelled].some((peer) => this.#ranLayers.has(peer));
  }

  expel(peer: PeerId): void {
    this.#expelled.add(peer);
  }

  notePass(peer: PeerId): void {
    this.#ranLayers.add(peer);
  }

  /** @param work tokens × layers */
  notePassWork(peer: PeerId, work: number): void {
    this.#passWork.all += work;
    if (peer === LOCAL_PEER) this.#passWork.own += work;
  }

  /** @param discard deletes a stored result of this run's passes */
  noteResult(discard: () => Promise<unknown>): void {
    this.#discards.push(discard);
  }

  /** Called once the run knows that the files under its outputs' names are its own. */
  noteOutputs(): void {
    this.noteResult(async () => {
      this.hasStaleOutputs = true;
    });
  }

  /** @throws TaintedPasses */
  checkPasses(): void {
    if (this.hasTaintedPasses) throw new TaintedPasses();
  }

  /** Deletes all that the run's passes have stored, if it is tainted. The machines stay expelled. */
  async discardTaintedPasses(): Promise<void> {
    if (!this.hasTaintedPasses) return;
    for (const discard of this.#discards.splice(0)) await discard();
    this.#ranLayers.clear();
    this.#blocks.clear();
    for (const positions of this.#resumed.values()) positions.clear();
  }

  noteWork({ shares, units }: BlocksWork): void {
    this.#shares = addShares([...this.#shares, ...shares]);
    this.unitsMade += units;
  }

  /** Returns the bytes that a file had when this run first opened it: its draft is not the work of an earlier run. */
  noteOpened(file: string, storedBytes: number): number {
    const first = this.#openedBytes.get(file) ?? storedBytes;
    this.#openedBytes.set(file, first);
    return Math.min(first, storedBytes);
  }

  /** Called before blocks are made. Only the first call for each file counts. */
  noteResumed(outputs: readonly OpenOutput[]): void {
    for (const open of outputs) {
      const { output } = open;
      if (open.isSealed || this.#resumed.has(output.file)) continue;
      const positions = open.storedExtents().map((extent) => positionOf(output, extent));
      this.#resumed.set(output.file, new Set(positions));
    }
  }

  noteBlocks(peer: PeerId, output: Output, extent: OutputExtentIndex): void {
    const byPeer = this.#blocks.get(output.file) ?? new Map<PeerId, Set<number>>();
    const positions = byPeer.get(peer) ?? new Set();
    this.#blocks.set(output.file, byPeer.set(peer, positions.add(positionOf(output, extent))));
  }

  hasBlocksFrom(peer: PeerId, { file }: Output): boolean {
    return this.#blocks.get(file)?.has(peer) === true;
  }

  /** The extents that an expelled machine may have written. */
  badExtents(output: Output): OutputExtentIndex[] {
    const bad = this.#badPositions(output);
    if (bad.length === 0) return [];
    return [...output.extents.keys()].filter((extent) =>
      bad.some((positions) => positions.has(positionOf(output, extent))),
    );
  }

  /** Called when the output no longer counts these extents as stored. */
  clearExtents(output: Output, extents: readonly OutputExtentIndex[]): void {
    for (const positions of this.#badPositions(output)) {
      for (const extent of extents) positions.delete(positionOf(output, extent));
    }
  }

  #badPositions({ file }: Output): Set<number>[] {
    if (this.#expelled.size === 0) return [];
    const known = [...this.#expelled].map((peer) => this.#blocks.get(file)?.get(peer));
    return [...known, this.#resumed.get(file)].filter((positions) => positions !== undefined);
  }
}

/** Counts from the end of the file, because the header of a draft may have another length. */
function positionOf({ layout, extents }: Output, extent: OutputExtentIndex): number {
  return layout.fileBytes - (extents[extent]?.offset ?? 0);
}
