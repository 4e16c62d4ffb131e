/**
 * Defines how the weights of each window become readable. It knows nothing of the work that is done with them.
 *
 * Read next: stored-source.ts for a source that stays, streamed-source.ts for one that does not, and sweep.ts.
 */

import type { Report } from '../../../proto/events/events.ts';
import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import type { PassSpec } from '../../core/run/passes.ts';
import type { WindowOverlap } from '../../core/run/strategy.ts';
import type { SweepPurpose } from '../../core/run/stream-plan.ts';
import { ALL_LAYERS, type LayerWindow } from '../../core/run/windows.ts';
import type { Clock, Source } from '../../ports/index.ts';
import { runInTurn } from '../../util/run-in-turn.ts';

export interface WindowRunner {
  readonly runningMax: number;
  /** @param earlier resolves when the windows before it have ended */
  run(window: LayerWindow, earlier: Promise<void>): Promise<void>;
}

export interface Windows {
  readonly all: readonly LayerWindow[];
  /** The run's longest pass, if it has any. */
  readonly pass?: PassSpec | undefined;
  /** Whether weights can be read only while their window runs. */
  readonly deletesFiles: boolean;
  /** Whether passes share their sweeps, because each one reads the whole source again. */
  readonly sharesSweeps: boolean;
  readonly overlap?: WindowOverlap | undefined;
  /** Whether a calibration keeps the results of a window in memory, and stores them only at a checkpoint. */
  readonly holdsResults?: boolean;
  /** Whether a download has the progress bar now. */
  readonly isDownloading: boolean;
  /** The windows that can run while a source that stays is downloaded. Their `fetch` ends with the download. */
  readonly early?: Windows | undefined;
  /** Runs each window when its weights can be read. They are verified by the time it resolves. */
  fetch(wanted: readonly LayerWindow[], purpose: SweepPurpose, runner: WindowRunner): Promise<void>;
  /** Verifies the weights that an interrupted sweep has used, and downloads what that takes. */
  verify?(): Promise<void>;
  /** Whether workers have lost so much of the source that another sweep would be a large download. */
  hasLostWeights?(): boolean;
  /** Deletes the weights that were kept for later sweeps. */
  drop?(): Promise<void>;
}

/** The inputs of every implementation of `Windows`. */
export interface WindowParts extends Pick<Windows, 'all' | 'pass' | 'overlap'> {
  readonly source: Source;
  /** The files of the source that the run needs. */
  readonly files: readonly SourceFile[];
  /** Called before the source is read. */
  readonly start?: () => Promise<void>;
  readonly clock: Clock;
  readonly report: Report;
  readonly drain: AbortSignal;
}

/** All layers at once. It fetches nothing, because each machine may download its own layers. */
export const singleWindow: Windows = {
  all: [ALL_LAYERS],
  deletesFiles: false,
  sharesSweeps: false,
  isDownloading: false,
  fetch: (wanted, _, runner) => runInTurn(wanted, { ...runner, loadedMax: runner.runningMax }),
};

export function isSingle({ all }: Windows): boolean {
  return all[0] === ALL_LAYERS;
}

/** Call it before the results of a sweep are cached or named. */
export async function verifyWeights(windows: Windows): Promise<void> {
  await (windows.early ?? windows).verify?.();
}
