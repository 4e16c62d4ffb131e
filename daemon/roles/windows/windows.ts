/**
 * Defines how the stages of a run reach the layers of its source: window by window.
 *
 *   tasks ──▶ sweep ──▶ for each window: its files are on the disk, and every task runs on all machines
 *
 * A run whose source and Gram matrices all stay on the disk is one window. Read next: layer-windows.ts, for several.
 */

import type { Report } from '../../../proto/events/events.ts';
import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import type { MatrixEntry } from '../../core/importance/importance-matrix.ts';
import type { OutputRequest } from '../../core/plan/plan.ts';
import { ALL_LAYERS, type LayerWindow } from '../../core/run/windows.ts';
import type { Source } from '../../ports/index.ts';
import type { GuestPorts } from '../guests/offloading.ts';
import type { GramStore } from '../measure/gram-store.ts';
import { type Measured, measure, type Reused } from '../measure/measure.ts';
import type { MeasureContext, MeasurePorts, MeasureRequest } from '../measure/prepare-measure.ts';
import type { CoordinatorParts } from '../quantize/coordinator.ts';
import type { BlocksRequest } from './window-blocks.ts';
import type { LaterTasks, WindowTask } from './window-task.ts';

export type { WindowTask } from './window-task.ts';

/** As `LaterTasks`, for work that needs each window's imatrix, and has files open while `sweep` runs. */
export type AfterCalibration = (imatrix: PartialImatrix, sweep: Sweep) => Promise<void>;

export type Sweep = (tasks: readonly WindowTask[], later: LaterTasks) => Promise<void>;

export interface PartialImatrix {
  /** Covers all inputs of the calibration. */
  readonly id: string;
  /** Without those that were left out. */
  readonly chunks: number;
  /** The results of the window that has just been calibrated. */
  readonly read: (
    window: LayerWindow,
  ) => Promise<{ readonly entries: readonly MatrixEntry[]; readonly moments?: GramStore }>;
}

export type OutputFiles = readonly Pick<OutputRequest, 'file' | 'layout'>[];

export interface BlockInputs extends Pick<CoordinatorParts, 'source' | 'moments'> {
  /** Whether all blocks are made, so that the outputs only have to be verified. */
  readonly isMade: boolean;
}

export interface Windows {
  readonly all: readonly LayerWindow[];
  /** Whether the progress names the stages of the estimate. If not, each sweep has its own time remaining. */
  readonly reportsStages: boolean;
  /** Leaves out the events that a stage would repeat in every window. */
  filter(report: Report): Report;
  /** Within a window, the tasks run in the given order. @throws FaultError; the same tasks resume */
  sweep(tasks: readonly WindowTask[]): Promise<void>;
  /** Sweeps with these tasks if a sweep deletes the files. Their stages then find the results stored. */
  sweepAhead(later: LaterTasks): Promise<void>;
  /** Downloads what stays on this machine for the rest of the run. The tasks may start meanwhile. */
  download(later: LaterTasks): Promise<void>;
  /** Makes small ranges of the source readable between sweeps, once the tasks have run. */
  keepRanges(ranges: readonly SourceRange[], source: Source): readonly WindowTask[];
  keptRanges(source: Source): Pick<Source, 'read'>;
  measure(
    request: MeasureRequest,
    ports: MeasurePorts & GuestPorts,
    context: MeasureContext,
    later: AfterCalibration,
  ): Promise<Measured | Reused>;
  /** Whether the run has opened these outputs before: then `--overwrite` has had its effect. */
  hasBegun(outputs: OutputFiles): boolean;
  /** @param release the id of their folder on other machines. @returns the one that was recorded before */
  beginOutputs(outputs: OutputFiles, release: string): Promise<string>;
  /** Makes the blocks whose files will be deleted. @returns what all others are made from */
  makeBlocks(request: BlocksRequest, later: LaterTasks): Promise<BlockInputs>;
  /** Deletes everything that would resume the run. */
  drop(): Promise<void>;
}

/** For passes that download their weights themselves, or have them. A run has one-window.ts. */
export const singleWindow: Windows = {
  all: [ALL_LAYERS],
  reportsStages: true,
  filter: (report) => report,
  sweep: async (tasks) => {
    for (const task of tasks) if (task.needs(ALL_LAYERS)) await task.run(ALL_LAYERS);
  },
  sweepAhead: async () => undefined,
  download: async () => undefined,
  keepRanges: () => [],
  keptRanges: (source) => source,
  measure,
  hasBegun: () => false,
  beginOutputs: async (_, release) => release,
  makeBlocks: async ({ source, imatrix }) => ({ source, moments: imatrix.moments, isMade: false }),
  drop: async () => undefined,
};
