/**
 * Takes a run through a source on a hub that is never on the disk as a whole.
 *
 *   each window: download its files ──▶ check their digests ──▶ every task ──▶ delete the files that no later window reads
 *
 * The next window is downloaded meanwhile if there is space. Read next: windowed-pass.ts, window-blocks.ts;
 * core/run/windows.ts decides what a window is.
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { SourceFile, SourceRange } from '../../core/checkpoint/checkpoint.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import { fileShares, type LayerWindow, lastUses } from '../../core/run/windows.ts';
import type { RunWork } from '../../core/schedule/homes.ts';
import type { Clock, RemoteFiles, Source } from '../../ports/index.ts';
import type { Homes } from '../measure/homes.ts';
import type { Measured, Reused } from '../measure/measure.ts';
import type { MeasureContext, MeasurePorts, MeasureRequest } from '../measure/prepare-measure.ts';
import { runFaults } from '../shared/faults.ts';
import { Progress } from '../shared/progress.ts';
import type { CheckedFiles } from './checked-files.ts';
import { copyRanges } from './copy-ranges.ts';
import { type BlocksRequest, blocksLost, deletedSource, WindowBlocks } from './window-blocks.ts';
import type { WindowTask } from './window-task.ts';
import { ChunksLeftOut, WindowedMeasurement } from './windowed-measurement.ts';
import type { AfterCalibration, BlockInputs, LaterTasks, OutputFiles, Windows } from './windows.ts';

interface StreamParts {
  readonly remote: Pick<RemoteFiles, 'fetch' | 'evict' | 'read'>;
  readonly files: readonly SourceFile[];
  readonly windows: readonly LayerWindow[];
  /** Whether the disk has space to download the files of a window while the one before it runs. */
  readonly prefetches: boolean;
  /** Those of the run's longest pass; none if it has no pass. */
  readonly layers: Pick<RunWork, 'layers' | 'mayCut'>;
  /** Empty unless the run resumes. */
  readonly state: CheckedFiles;
  readonly homes: Homes;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly report: Report;
  readonly drain: AbortSignal;
  /** Called before anything is downloaded. */
  readonly start: () => Promise<void>;
}

interface WindowWork {
  readonly window: LayerWindow;
  readonly tasks: readonly WindowTask[];
}

// A machine may lose an output while later windows run, which takes one more download.
const DOWNLOADS_MAX = 3;

const rangeKey = ({ file, offset, bytes }: SourceRange): string => `${offset} ${bytes} ${file}`;

export class StreamedSource implements Windows {
  readonly all: readonly LayerWindow[];
  readonly #parts: StreamParts;
  /** What precedes the first tensor of each file. */
  readonly #headerBytes = new Map<string, number>();
  #measurement: WindowedMeasurement | undefined;
  /** The types of events that the current sweep hides. */
  #hidden: readonly string[] = [];

  constructor(parts: StreamParts) {
    this.all = parts.windows;
    this.#parts = parts;
    for (const [file, offset] of parts.windows.flatMap(({ files }) => [...files])) {
      this.#headerBytes.set(file, Math.min(offset, this.#headerBytes.get(file) ?? offset));
    }
  }

  filter(report: Report): Report {
    return (event) => {
      if (!this.#hidden.includes(event.type)) report(event);
    };
  }

  /** Downloads each file once, unless no task needs it. */
  async sweep(tasks: readonly WindowTask[]): Promise<void> {
    const work = this.all.flatMap((window) => {
      const own = tasks.filter((task) => task.needs(window));
      return own.length === 0 ? [] : { window, tasks: own };
    });
    const downloads = work.some((each) => each.tasks.some(({ readsSource }) => readsSource));
    // A download has one progress bar for all its tasks.
    this.#hidden = ['layers', 'measured', ...(downloads ? ['progress'] : [])];
    try {
      if (downloads) await this.#download(work);
      else for (const each of work) await this.#run(each);
    } catch (error) {
      if (!this.#parts.drain.aborted) throw error;
      throw new FaultError(runFaults.interrupted, { why: 'not all layers have been streamed' });
    } finally {
      this.#hidden = [];
    }
  }

  async sweepAhead(later: LaterTasks): Promise<void> {
    await this.sweep(await later());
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

  /** One download calibrates, and does all else that is possible before the imatrix is complete. */
  async measure(
    request: MeasureRequest,
    ports: MeasurePorts,
    context: MeasureContext,
    later: AfterCalibration,
  ): Promise<Measured | Reused> {
    const windows = this.all;
    const measurement = await WindowedMeasurement.open({ request, windows, ports, context });
    this.#measurement = measurement;
    const earlier = await measurement.findEarlier();
    if (earlier !== undefined) return earlier;
    await request.onBegin?.();
    await this.#retryWithoutBadChunks(async () => {
      if (measurement.isFinished) return;
      await later(measurement, async (tasks) => {
        await this.sweep([await measurement.createTask(this.#firstRefined(tasks)), ...tasks]);
      });
    });
    return await measurement.finish();
  }

  hasBegun(outputs: OutputFiles): boolean {
    return this.#parts.state.has(this.#outputsKey(outputs));
  }

  async beginOutputs(outputs: OutputFiles, release: string): Promise<string> {
    const { state, homes } = this.#parts;
    const key = this.#outputsKey(outputs);
    const before = await state.readJson(key, release);
    await state.writeJson(key, release);
    homes.provenance.noteResult(() => state.remove(key));
    return before;
  }

  async makeBlocks(request: BlocksRequest, later: LaterTasks): Promise<BlockInputs> {
    const blocks = new WindowBlocks(request, async () => request.imatrix);
    for (let downloads = 0; this.all.some((window) => blocks.needs(window)); downloads++) {
      if (downloads === DOWNLOADS_MAX) throw new FaultError(blocksLost);
      await this.#retryWithoutBadChunks(async () => {
        const refined = this.#firstRefined([blocks]);
        const measuring = refined && (await this.#measurement?.createTask(refined));
        await this.sweep([...(measuring ? [measuring] : []), blocks, ...(await later())]);
      });
    }
    return { source: deletedSource(request.assemblers, this.#parts.clock), isMade: true };
  }

  async drop(): Promise<void> {
    await Promise.all([this.#measurement?.drop(), this.#parts.state.drop()]);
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
        await this.#run(current);
        progress.add(shares.get(current.window) ?? 0);
        await prefetching;
        await evictAfter(at);
      }
    } finally {
      stop.abort();
      await prefetching;
    }
  }

  async #run({ window, tasks }: WindowWork): Promise<void> {
    const { homes, layers: all } = this.#parts;
    const tokens = tasks.reduce((sum, task) => sum + task.tokens, 0);
    const layers = all.layers.slice(0, window.to);
    await homes.inWindow({ ...all, layers, firstLayer: window.from, tokens }, async () => {
      for (const task of tasks) await task.run(window);
    });
  }

  #firstRefined(tasks: readonly WindowTask[]): LayerWindow | undefined {
    return this.all.find((window) => tasks.some((task) => task.needsGram?.(window)));
  }

  async #retryWithoutBadChunks(work: () => Promise<void>): Promise<void> {
    for (;;) {
      try {
        return await work();
      } catch (error) {
        if (!(error instanceof ChunksLeftOut) || this.#measurement === undefined) throw error;
        await this.#measurement.leaveOut(error);
      }
    }
  }

  #outputsKey(outputs: OutputFiles): string {
    const { sha256 } = this.#parts;
    return String(outputs.map(({ file, layout }) => `${file} ${hex(sha256(layout.header))}`));
  }
}
