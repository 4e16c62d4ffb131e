/** A snapshot of what the coordinator of a stage knows. */

import type { RunProgress } from '../../../proto/formats/run-record.ts';
import type { MapRow } from '../../../proto/reports/overview.ts';
import type { Task } from '../plan/plan.ts';

export interface Activity {
  /** Its assigned work, if any. */
  readonly work?: string;
  /** What it waits for whenever it computes nothing. */
  readonly waitsFor: string;
}

export interface Snapshot {
  /** By peer; the coordinator's own machine is `local`. */
  machines(): ReadonlyMap<string, Activity>;
  /** Why the stage cannot end with the machines that are here. */
  stuck(): string | undefined;
  /** The share of the stage's time that has passed, where tasks take these seconds and its progress says this. */
  share(secondsOf: (task: Task) => number, progress: RunProgress): number | undefined;
  /** The share of the stored bytes that is read back already. */
  shareRead?(): number;
  tensors?(): MapRow[];
  /** Durable bytes of each output, by its file. */
  outputBytes?(): ReadonlyMap<string, number>;
}
