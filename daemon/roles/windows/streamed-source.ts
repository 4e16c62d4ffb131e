/**
 * Streams a source from a hub, so that it is never on the disk as a whole.
 *
 *   each window: download its files ──▶ check their digests ──▶ yield it ──▶ delete the files that no later window reads
 *
 * The next window is downloaded meanwhile if there is space. core/run/windows.ts decides what a window is.
 */

import { fileShares, type LayerWindow, lastUses } from '../../core/run/windows.ts';
import type { RemoteFiles } from '../../ports/index.ts';
import { Progress } from '../shared/progress.ts';
import type { DownloadParts } from './download.ts';
import type { Windows } from './windows.ts';

interface StreamParts extends Omit<DownloadParts, 'remote'> {
  readonly remote: Pick<RemoteFiles, 'fetch' | 'evict'>;
  /** Whether the disk has space to download the files of a window while the one before it runs. */
  readonly prefetches: boolean;
}

export class StreamedSource implements Windows {
  readonly all: Windows['all'];
  readonly layers: Windows['layers'];
  readonly deletesFiles = true;
  isDownloading = false;
  readonly #parts: StreamParts;
  /** The bytes before the first tensor of each file. */
  readonly #headerBytes = new Map<string, number>();

  constructor(parts: StreamParts) {
    this.all = parts.all;
    this.layers = parts.layers;
    this.#parts = parts;
    for (const [file, offset] of parts.all.flatMap(({ files }) => [...files])) {
      this.#headerBytes.set(file, Math.min(offset, this.#headerBytes.get(file) ?? offset));
    }
  }

  /** Downloads each file of these windows once. */
  async *fetch(wanted: readonly LayerWindow[]): AsyncGenerator<LayerWindow> {
    const { remote, files, prefetches, clock, report, drain, start } = this.#parts;
    await start?.();
    const lastUse = lastUses(wanted);
    const evictAfter = (at: number): Promise<void> =>
      remote.evict(
        new Map([...this.#headerBytes].filter(([file]) => (lastUse.get(file) ?? -1) === at)),
      );
    const shares = fileShares(this.all, files);
    const total = [...shares.values()].reduce((sum, bytes) => sum + bytes, 0);
    const progress = new Progress(clock, report);
    progress.begin('stream', total);
    progress.addEarlier(wanted.reduce((rest, window) => rest - (shares.get(window) ?? 0), total));
    const stop = new AbortController();
    const signal = AbortSignal.any([drain, stop.signal]);
    const fetch = (window?: LayerWindow): Promise<void> =>
      remote.fetch([...(window?.files.keys() ?? [])], () => undefined, signal);
    let prefetching: Promise<unknown> | undefined;
    this.isDownloading = true;
    try {
      await evictAfter(-1);
      for (const [at, window] of wanted.entries()) {
        drain.throwIfAborted();
        await fetch(window);
        // If that download fails, it is tried again when its window comes.
        if (prefetches) prefetching = fetch(wanted[at + 1]).catch(() => undefined);
        yield window;
        progress.add(shares.get(window) ?? 0);
        await prefetching;
        await evictAfter(at);
      }
    } finally {
      this.isDownloading = false;
      stop.abort();
      await prefetching;
    }
  }
}
