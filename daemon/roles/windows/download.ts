/**
 * Downloads a source that stays on the disk, and meanwhile computes with the files that have arrived.
 *
 *   files, in the order of the layers ──▶ each is verified ──▶ the tasks run through its layers
 *
 * The tasks stop when the download ends. Their stages resume from what they have stored, as after a crash.
 */

import type { Report } from '../../../proto/events/events.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { Clock, RemoteFiles } from '../../ports/index.ts';
import { Waiters } from '../../util/waiters.ts';
import { fetchFiles } from '../inputs/fetch-source.ts';
import { Progress } from '../shared/progress.ts';
import { findWork, type LaterTasks, runWindow, type WindowHomes } from './window-task.ts';

interface DownloadParts extends WindowHomes {
  /** Undefined for a source that is here. */
  readonly remote: RemoteFiles | undefined;
  /** Those that the outputs need. */
  readonly listFiles: () => readonly string[];
  /** None if the run cannot compute in windows. */
  readonly cutLayers: () => readonly LayerWindow[];
  readonly clock: Clock;
  readonly report: Report;
  readonly drain: AbortSignal;
}

// A shorter download is over before windows have paid for their stored activations.
const OVERLAP_AFTER_MS = 4000;

export class Download {
  readonly #parts: DownloadParts;

  constructor(parts: DownloadParts) {
    this.#parts = parts;
  }

  /** Resolves when all files are here. */
  finish(): Promise<void> {
    return this.#fetch(this.#parts.listFiles(), this.#parts.drain);
  }

  /** Runs the tasks during the download. Downloads nothing if no task could start early. */
  async overlap(createTasks: LaterTasks): Promise<void> {
    const { remote, listFiles, cutLayers, clock, drain } = this.#parts;
    if (remote === undefined) return;
    const files = listFiles();
    if (files.length < 2 || (await remote.missingBytes(files)) === 0) return;
    const windows = cutLayers();
    const work = windows.length < 2 ? [] : findWork(windows, await createTasks());
    if (work.length === 0) return;

    const missing = new Set([...work.flatMap(({ window }) => [...window.files.keys()]), ...files]);
    const arrivals = new Waiters();
    const ended = new AbortController();
    const fetching = this.#fetch([...missing], AbortSignal.any([drain, ended.signal]), (file) => {
      missing.delete(file);
      arrivals.wake('file');
    });
    const settled = Promise.allSettled([fetching]).then(() => ended.abort());
    try {
      await arrivals.wait('delay', ended.signal, (end) => clock.after(OVERLAP_AFTER_MS, end));
      for (const each of work) {
        const lacksFiles = () => [...each.window.files.keys()].some((file) => missing.has(file));
        while (!ended.signal.aborted && lacksFiles()) await arrivals.wait('file', ended.signal);
        if (ended.signal.aborted || missing.size === 0) break;
        await runWindow(each, this.#parts);
      }
      await fetching;
    } finally {
      ended.abort();
      await settled;
    }
  }

  async #fetch(files: readonly string[], signal: AbortSignal, onFile?: (file: string) => void) {
    const { remote, clock, report } = this.#parts;
    if (remote === undefined) return;
    await fetchFiles(remote, files, new Progress(clock, report), signal, onFile);
  }
}
