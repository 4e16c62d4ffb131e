/** Defines what a run's strategy is chosen from. roles/runs/strategy/ measures it. */

import type { SourceFile } from '../checkpoint/checkpoint.ts';
import type { Disk, WrittenPart } from '../estimate/disk-space.ts';
import type { StagePeer } from '../schedule/stages.ts';
import type { Machines, Memory } from './disk-use.ts';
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
  /** Whether that hub can send only whole files. */
  readonly ignoresRanges?: boolean | undefined;
  /** Whether an adapter is merged into them, which only this machine can do. */
  readonly hasAdapter: boolean;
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
  readonly trialBytes: number;
  /** Other sources in the cache, which is emptied when a run needs the space. */
  readonly cachedBytes: number;
}

export interface RunMachines extends Machines {
  readonly threads: number;
  /** False if this machine only coordinates. */
  readonly computes: boolean;
  /** Whether this machine has a graphics card for its passes. */
  readonly hasCard: boolean;
  /** All of this machine's memory, which the page cache shares. */
  readonly totalMemoryBytes: number;
  /** The memory that is left while it refines one window and calibrates another; negative if it cannot. */
  readonly spareMemoryBytes: number;
  /** Whether other machines work for this one, or did when the run began. */
  readonly isCluster: boolean;
  /** Whether the cluster should have one window if that fits on the disk: guests need it, and so does a run that began in one. */
  readonly prefersOneWindow: boolean;
  /** This machine, and then the connected members, also those that only offer disk space. */
  readonly members: readonly Member[];
  /** As in HomesRequest. */
  readonly byteSeconds: number;
  /** The disk space that the workers offer together. */
  readonly workersBytes: number;
  /** Whether each machine would download its own part of a source that stays. */
  readonly workersDownload: boolean;
  /** The machines that have the memory for several passes at once. */
  readonly overlappingPeers: ReadonlySet<string>;
}

export interface Member extends Omit<StagePeer, 'holds'>, Memory {
  readonly totalMemoryBytes: number;
}

/** The homes of a cluster's layers for all sweeps; home-plan.ts chooses them. */
export interface HomePlan {
  /** One for each smallest window with layers, in order. */
  readonly layers: readonly LayerHome[];
  /** The machines that it was made for. */
  readonly peers: readonly string[];
  /** Whether the disks together keep all of a streamed source. */
  readonly holdsSource: boolean;
  /** Whether the disks have space for two running windows. */
  readonly isPipelined?: boolean;
}

export interface LayerHome {
  readonly from: number;
  readonly to: number;
  /** The machine that runs and quantizes these layers. */
  readonly peer: string;
  /** The worker that stores their weights between sweeps: the same machine, unless that lacks the space. */
  readonly keeper?: string | undefined;
}

/** The choices of an interrupted run. Sizes count the smallest windows that are joined. */
export interface BegunWindows {
  readonly storedLayers?: number | undefined;
  readonly homes?: HomePlan | undefined;
  readonly stream?: { readonly layers: number; readonly prefetches: boolean } | undefined;
  /** Whether some passes had sweeps of their own. */
  readonly hasSeparatePasses?: boolean;
}

/** The same run, begun afresh on this machine alone. */
export function withoutWorkers(run: RunConditions): RunConditions {
  const machines = {
    ...run.machines,
    isCluster: false,
    members: run.machines.members.slice(0, 1),
    workers: 0,
    workersBytes: 0,
    workersDownload: false,
    overlappingPeers: new Set<string>(),
  };
  return { ...run, machines, begun: {} };
}
