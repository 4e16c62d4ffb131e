/** Defines what a run's strategy is chosen from. roles/runs/strategy/ measures it. */

import type { SourceFile } from '../checkpoint/checkpoint.ts';
import type { Disk, WrittenPart } from '../estimate/disk-space.ts';
import type { Machines } from './disk-use.ts';
import type { RunSpec } from './run-spec.ts';
import type { LayerWindow } from './windows.ts';

export interface RunConditions {
  readonly spec: RunSpec;
  readonly weights: WeightFiles;
  readonly disks: Disks;
  readonly machines: RunMachines;
  readonly begun: BegunWindows;
}

/** The files that the weights are read from. For an adapter they are those of the base model. */
export interface WeightFiles {
  readonly files: readonly SourceFile[];
  readonly isOnHub: boolean;
  /** The bytes that are still to be downloaded. */
  readonly missingBytes: number;
  /** Returns the smallest windows. A run in one window is spared that work. */
  readonly cutWindows: () => readonly LayerWindow[];
}

export interface Disks {
  /** The disks of the data directory and of the outputs; undefined if they set no limit. */
  readonly data: Disk | undefined;
  readonly out: Disk | undefined;
  /** The unwritten bytes of the outputs, including mixes that are not begun. */
  readonly outputs: WrittenPart;
  /** The unwritten bytes of a resumed run's mixes. This estimate is too rough to refuse a run. */
  readonly begunMixBytes: number;
  /** The space for the MTP head of a release. */
  readonly head: readonly WrittenPart[];
  /** The space that trials need beyond the outputs, in a run of one window. */
  readonly finalistsBytes: number;
  /** Other sources in the cache, which is emptied when a run needs the space. */
  readonly cachedBytes: number;
}

export interface RunMachines extends Machines {
  readonly threads: number;
  /** False if this machine only coordinates. */
  readonly computes: boolean;
  /** All of this machine's memory, which the page cache shares. */
  readonly totalMemoryBytes: number;
  /** Whether it has the memory to refine one window while it calibrates another. */
  readonly holdsTwoWindows: boolean;
  /** Whether other machines work for this one, or did when the run began. */
  readonly isCluster: boolean;
  /** The disk space that the workers offer together. */
  readonly workersBytes: number;
  /** Whether each machine would download its own part of a source that stays. */
  readonly workersDownload: boolean;
  /** The machines that have the memory for several passes at once. */
  readonly overlappingPeers: ReadonlySet<string>;
}

/** The choices of an interrupted run. Sizes count the smallest windows that are joined. */
export interface BegunWindows {
  readonly storedLayers?: number | undefined;
  readonly stream?: { readonly layers: number; readonly prefetches: boolean } | undefined;
  /** Whether each pass had a sweep of its own. Up to 0.7.0, only streams shared sweeps. */
  readonly hasSeparatePasses?: boolean;
}
