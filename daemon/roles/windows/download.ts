/**
 * Downloads a source that stays on the disk.
 *
 *   files, in the order of the layers ──▶ each is verified ──▶ its windows can run early
 *
 * Early windows stop when the download ends. A stage then resumes from what it has stored, as after a crash.
 */

import type { Report } from '../../../proto/events/events.ts';
import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { Clock, RemoteFiles } from '../../ports/index.ts';
import { Waiters } from '../../util/waiters.ts';
import { fetchFiles } from '../inputs/fetch-source.ts';
import { Progress } from '../shared/progress.ts';
import { singleWindow, type Windows } from './windows.ts';

export interface DownloadParts extends Pick<Windows, 'all' | 'layers'> {
  /** A local source has no remote files. */
  readonly remote: RemoteFiles | undefined;
  /** The files that the outputs need. */
  readonly files: readonly SourceFile[];
  /** Called before the source is read. */
  readonly start?: () => Promise<void>;
  readonly clock: Clock;
  readonly report: Report;
  readonly drain: AbortSignal;
}

// A shorter download is over before windows have paid for their stored activations.
const OVERLAP_AFTER_MS = 4000;

/** Windows that only limit how many Gram matrices are stored at a time. */
export function storedWindows(parts: DownloadParts): Windows {
  const { all, layers, remote, start, clock, report, drain } = parts;
  const files = parts.files.map(({ file }) => file);
  async function* fetch(wanted: readonly LayerWindow[]): AsyncGenerator<LayerWindow> {
    await start?.();
    if (remote !== undefined) await fetchFiles(remote, files, new Progress(clock, report), drain);
    yield* wanted;
  }
  return { ...singleWindow, all, layers, fetch };
}

export class EarlyWindows implements Windows {
  readonly all: Windows['all'];
  readonly layers: Windows['layers'];
  readonly deletesFiles = false;
  isDownloading = false;
  readonly #parts: DownloadParts;

  constructor(parts: DownloadParts) {
    this.all = parts.all;
    this.layers = parts.layers;
    this.#parts = parts;
  }

  async *fetch(wanted: readonly LayerWindow[]): AsyncGenerator<LayerWindow> {
    const { remote, start, clock, report, drain } = this.#parts;
    const files = this.#parts.files.map(({ file }) => file);
    if (remote === undefined || (await remote.missingBytes(files)) === 0) return;
    await start?.();
    const missing = new Set([...wanted.flatMap((window) => [...window.files.keys()]), ...files]);
    const arrivals = new Waiters();
    const ended = new AbortController();
    const signal = AbortSignal.any([drain, ended.signal]);
    const progress = new Progress(clock, report);
    const fetching = fetchFiles(remote, [...missing], progress, signal, (file) => {
      missing.delete(file);
      arrivals.wake('file');
    });
    const settled = Promise.allSettled([fetching]).then(() => ended.abort());
    this.isDownloading = true;
    try {
      await arrivals.wait('delay', ended.signal, (end) => clock.after(OVERLAP_AFTER_MS, end));
      for (const window of wanted) {
        const lacksFiles = () => [...window.files.keys()].some((file) => missing.has(file));
        while (!ended.signal.aborted && lacksFiles()) await arrivals.wait('file', ended.signal);
        if (ended.signal.aborted || missing.size === 0) break;
        yield window;
      }
      await fetching;
    } finally {
      this.isDownloading = false;
      ended.abort();
      await settled;
    }
  }
}
