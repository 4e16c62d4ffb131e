/**
 * Takes a run through a source on a hub that is never on the disk as a whole.
 *
 *   each window: download its files ──▶ check their digests ──▶ every task ──▶ delete the files that no later window reads
 *
 * The next window is downloaded meanwhile if there is space. Read next: layer-windows.ts;
 * core/run/windows.ts decides what a window is.
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { SourceFile, SourceRange } from '../../core/checkpoint/checkpoint.ts';
import { fileShares, type LayerWindow, lastUses } from '../../core/run/windows.ts';
import type { RemoteFiles, Source } from '../../ports/index.ts';
import { runFaults } from '../shared/faults.ts';
import { Progress } from '../shared/progress.ts';
import { copyRanges } from './copy-ranges.ts';
import { LayerWindows, type WindowParts } from './layer-windows.ts';
import {
  findWork,
  type LaterTasks,
  runWindow,
  type WindowTask,
  type WindowWork,
} from './window-task.ts';
import type { Windows } from './windows.ts';

interface StreamParts extends WindowParts {
  readonly remote: Pick<RemoteFiles, 'fetch' | 'evict' | 'read'>;
  readonly files: readonly SourceFile[];
  /** Whether the disk has space to download the files of a window while the one before it runs. */
  readonly prefetches: boolean;
  readonly report: Report;
}

const rangeKey = ({ file, offset, bytes }: SourceRange): string => `${offset} ${bytes} ${file}`;

export class StreamedSource extends LayerWindows implements Windows {
  readonly reportsStages = false;
  readonly #parts: StreamParts;
  /** What precedes the first tensor of each file. */
  readonly #headerBytes = new Map<string, number>();

  constructor(parts: StreamParts) {
    super(parts);
    this.#parts = parts;
    for (const [file, offset] of parts.windows.flatMap(({ files }) => [...files])) {
      this.#headerBytes.set(file, Math.min(offset, this.#headerBytes.get(file) ?? offset));
    }
  }

  /** Downloads each file once, unless no task needs it. */
  override async sweep(tasks: readonly WindowTask[]): Promise<void> {
    const work = findWork(this.all, tasks);
    const downloads = work.some((each) => each.tasks.some(({ readsSource }) => readsSource));
    // A download has one progress bar for all its tasks.
    this.hidden = ['layers', 'measured', ...(downloads ? ['progress'] : [])];
    try {
      if (downloads) await this.#download(work);
      else for (const each of work) await runWindow(each, this.#parts);
    } catch (error) {
      if (!this.#parts.drain.aborted) throw error;
      throw new FaultError(runFaults.interrupted, { why: 'not all layers have been streamed' });
    } finally {
      this.hidden = [];
    }
  }

  protected override tasksAhead(later: LaterTasks): Promise<readonly WindowTask[]> {
    return later();
  }

  /** No file stays. */
  async download(): Promise<void> {}

  keepRanges(ranges: readonly SourceRange[], source: Source): WindowTask[] {
    const { state } = this.#parts;
    const byKey = new Map(ranges.map((range) => [rangeKey(range), range]));
    const missing = [...byKey.values()].filter((range) => !state.has(rangeKey(range)));
    const keep = (range: SourceRange, bytes: Uint8Array) => state.write(rangeKey(range), bytes);
    return [copyRanges(missing, this.all, source, keep)];
  }

  /** A run that had no reason to sweep asks the hub for them. */
  keptRanges(): Pick<Source, 'read'> {
    const { state, remote } = this.#parts;
    return {
      read: async (file, offset, into, signal) => {
        const key = rangeKey({ file, offset, bytes: into.length });
        if (state.has(key)) into.set(await state.read(key));
        else await remote.read(file, offset, into, signal);
      },
    };
  }

  async #download(work: readonly WindowWork[]): Promise<void> {
    const { remote, files, prefetches, clock, report, drain, start } = this.#parts;
    await start();
    const lastUse = lastUses(work.map(({ window }) => window));
    const evictAfter = (at: number): Promise<void> =>
      remote.evict(
        new Map([...this.#headerBytes].filter(([file]) => (lastUse.get(file) ?? -1) === at)),
      );
    const shares = fileShares(this.all, files);
    const total = [...shares.values()].reduce((sum, bytes) => sum + bytes, 0);
    const progress = new Progress(clock, report);
    progress.begin('stream', total);
    progress.addEarlier(work.reduce((rest, { window }) => rest - (shares.get(window) ?? 0), total));
    const stop = new AbortController();
    const signal = AbortSignal.any([drain, stop.signal]);
    const fetch = (window?: LayerWindow): Promise<void> =>
      remote.fetch([...(window?.files.keys() ?? [])], () => undefined, signal);
    let prefetching: Promise<unknown> | undefined;
    try {
      await evictAfter(-1);
      for (const [at, current] of work.entries()) {
        drain.throwIfAborted();
        await fetch(current.window);
        // If that download fails, it is tried again when its window comes.
        if (prefetches) prefetching = fetch(work[at + 1]?.window).catch(() => undefined);
        await runWindow(current, this.#parts);
        progress.add(shares.get(current.window) ?? 0);
        await prefetching;
        await evictAfter(at);
      }
    } finally {
      stop.abort();
      await prefetching;
    }
  }
}
