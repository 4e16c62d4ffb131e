/**
 * Downloads a source that stays on the disk, and lets windows run meanwhile.
 *
 *   ranges, in the order of the layers ──▶ each window runs in quarantine ──▶ whole files, verified
 *
 * Early windows stop when the download ends. A stage then resumes from what it has stored, as after a crash.
 */

import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import { mergeAdjacent } from '../../core/run/byte-ranges.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { PartialFiles, RemoteFiles } from '../../ports/index.ts';
import { runInTurn } from '../../util/run-in-turn.ts';
import { Waiters } from '../../util/waiters.ts';
import { fetchFiles, interruptedDownload } from '../inputs/fetch-source.ts';
import type { Quarantine } from '../proof/quarantine.ts';
import { Progress } from '../shared/progress.ts';
import type { WindowParts, WindowRunner, Windows } from './windows.ts';

interface EarlyParts extends WindowParts {
  readonly remote: RemoteFiles;
  readonly partial: PartialFiles;
  /** The files that the ranges of the windows are in. */
  readonly weightFiles: readonly SourceFile[];
  readonly quarantine: Quarantine;
}

// A shorter download is over before windows have paid for their stored activations.
const OVERLAP_AFTER_MS = 4000;

export class EarlyWindows implements Windows {
  readonly all: Windows['all'];
  readonly pass: Windows['pass'];
  readonly deletesFiles = false;
  readonly sharesSweeps = false;
  isDownloading = false;
  readonly #parts: EarlyParts;
  readonly #names: readonly string[];

  constructor(parts: EarlyParts) {
    this.all = parts.all;
    this.pass = parts.pass;
    this.#parts = parts;
    this.#names = parts.files.map(({ file }) => file);
  }

  async fetch(wanted: readonly LayerWindow[], _: unknown, runner: WindowRunner): Promise<void> {
    const { remote, start, clock, report, drain } = this.#parts;
    const bytes = await remote.missingBytes(this.#names);
    if (bytes === 0) return;
    await start?.();
    const progress = new Progress(clock, report);
    progress.begin('fetch', bytes);
    this.isDownloading = true;
    try {
      await this.#download(wanted, runner, (arrived) => progress.add(arrived));
    } catch (error) {
      throw drain.aborted ? interruptedDownload() : error;
    } finally {
      this.isDownloading = false;
    }
    await this.#finishFiles();
  }

  async verify(): Promise<void> {
    if (this.#parts.quarantine.isPending) await this.#finishFiles();
  }

  async #download(
    wanted: readonly LayerWindow[],
    runner: WindowRunner,
    onBytes: (bytes: number) => void,
  ) {
    const { remote, partial, weightFiles, quarantine, clock, drain } = this.#parts;
    // An adapter's own weights come with any download.
    await remote.fetch([], onBytes, drain);
    const read = new Set(this.all.flatMap(({ ranges }) => ranges.map(({ file }) => file)));
    const rest = weightFiles.flatMap((file) => (read.has(file.file) ? { ...file, offset: 0 } : []));
    const groups = [...wanted.map(({ ranges }) => mergeAdjacent(ranges)), rest];
    const [arrived, arrivals, ended] = [new Set<number>(), new Waiters(), new AbortController()];
    const signal = AbortSignal.any([drain, ended.signal]);
    const fetching = partial.prefetch(groups, onBytes, signal, (group) => {
      arrived.add(group);
      arrivals.wake('group');
    });
    const settled = Promise.allSettled([fetching]).then(() => ended.abort());
    try {
      await arrivals.wait('delay', ended.signal, (end) => clock.after(OVERLAP_AFTER_MS, end));
      await runInTurn(wanted, {
        ...runner,
        loadedMax: runner.runningMax,
        begin: async (group) => {
          while (!ended.signal.aborted && !arrived.has(group))
            await arrivals.wait('group', ended.signal);
          if (!ended.signal.aborted) await quarantine.hold();
        },
        run: async (window, earlier) => {
          if (!ended.signal.aborted) await runner.run(window, earlier);
        },
      });
      await fetching;
    } finally {
      ended.abort();
      await settled;
    }
  }

  async #finishFiles(): Promise<void> {
    const { remote, quarantine, clock, report, drain } = this.#parts;
    await fetchFiles(remote, this.#names, new Progress(clock, report), drain);
    await quarantine.release();
  }
}
