/**
 * Defines how the files of a source reach the disk. It knows nothing of the work that is done with them.
 *
 * Read next: download.ts for a source that stays, streamed-source.ts for one that does not, and sweep.ts.
 */

import { ALL_LAYERS, type LayerWindow } from '../../core/run/windows.ts';
import type { RunWork } from '../../core/schedule/homes.ts';

export interface Windows {
  readonly all: readonly LayerWindow[];
  /** The layers of the run's longest pass; none if it has no pass. */
  readonly layers: Pick<RunWork, 'layers' | 'mayCut'>;
  /** Whether files are deleted after their last window, so that each sweep is another download. */
  readonly deletesFiles: boolean;
  /** Whether there are threads, memory and disk space to work on two windows at once. */
  readonly overlaps?: boolean;
  /** Whether a download has the progress bar now. */
  readonly isDownloading: boolean;
  /** The windows that can run while a source that stays is downloaded. Their `fetch` ends with the download. */
  readonly early?: Windows | undefined;
  /** Yields each window when its files are on the disk. */
  fetch(wanted: readonly LayerWindow[]): AsyncIterable<LayerWindow> | Iterable<LayerWindow>;
}

/** All layers at once. It fetches nothing, because each machine may download its own layers. */
export const singleWindow: Windows = {
  all: [ALL_LAYERS],
  layers: { layers: [], mayCut: () => false },
  deletesFiles: false,
  isDownloading: false,
  fetch: (wanted) => wanted,
};

export function isSingle({ all }: Windows): boolean {
  return all[0] === ALL_LAYERS;
}
