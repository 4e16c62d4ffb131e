/** Sight: what the coordinator of a stage knows at one moment. */

import type { MapRow } from '../../../proto/overview.ts';
import type { Task } from '../plan/plan.ts';

export interface Doing {
  /** What it was told to do; undefined if it has no work. */
  readonly work?: string;
  /** What it waits for whenever it computes nothing. */
  readonly waitsFor: string;
}

export interface Sight {
  /** By peer; the coordinator's own machine is `local`. */
  machines(): ReadonlyMap<string, Doing>;
  /** Why the stage cannot end with the machines that are here. */
  stuck(): string | undefined;
  /** The share of the work that is done, where tasks take these seconds. */
  share?(secondsOf: (task: Task) => number): number | undefined;
  tensors?(): MapRow[];
  /** Durable bytes of each output. */
  outputBytes?(): readonly number[];
}
