/**
 * Computes an importance matrix in a sweep of one window or several.
 *
 *   cached? ──no──▶ each window: windowed-pass.ts ──▶ window-sums.ts ──▶ the matrix
 *
 * A pass through all layers at once skips both: it has no activations to store, and no later window needs the space of its sums.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { withoutGram } from '../../core/importance/gram.ts';
import type { MatrixEntry } from '../../core/importance/importance-matrix.ts';
import { layerEntries } from '../../core/importance/measured.ts';
import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import { addsInPlace, pagedSumsBytes } from '../../core/run/disk-use.ts';
import { ALL_LAYERS, type LayerRange, type LayerWindow } from '../../core/run/windows.ts';
import { assert } from '../../util/assert.ts';
import { Mutex } from '../../util/mutex.ts';
import { once } from '../../util/once.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import type { Homes } from '../pass/homes.ts';
import {
  addVisits,
  type Measured,
  matrixOf,
  measureAllLayers,
  type OpenedMeasurement,
  type PassResult,
  sharesEvents,
} from '../pass/measure.ts';
import { measureFaults } from '../pass/measure-faults.ts';
import { localFetching } from '../pass/prepare-measure.ts';
import { addShares } from '../shared/machines.ts';
import { type GramAtHome, RemoteGram } from '../shared/remote-gram.ts';
import {
  dropChecked,
  findChecked,
  findFinished,
  isMatrixEvent,
  keepChecked,
  keepFinished,
} from '../sums/finished-matrices.ts';
import { findGram, type GramStore, GramWriter, gramId, gramStoreOf } from '../sums/gram-store.ts';
import { PagedSums } from '../sums/paged-sums.ts';
import { CheckedFiles } from './checked-files.ts';
import type { SweepContext, WindowTask } from './sweep.ts';
import { WindowSums } from './window-sums.ts';
import { WindowedPass } from './windowed-pass.ts';
import { isSingle, type Windows } from './windows.ts';

const LEFT_OUT = 'left out';
// How often results that are held in memory are stored. A crash costs this much, and the window in progress.
const CHECKPOINT_MS = 60_000;

/** Earlier windows were calibrated with these chunks, so the sweep has to restart without them. */
export class BadChunks extends Error {
  readonly chunks: readonly number[];

  constructor(chunks: readonly number[]) {
    const why = `chunk ${chunks.join(', ')} produces NaN or infinity and is left out`;
    super(`${why}: the calibration starts again at the first layer`);
    this.chunks = chunks;
  }
}

interface CalibrationTask {
  /** @throws BadChunks */
  readonly compute: WindowTask;
  /** Finishes and stores the sums that `compute` has left. */
  readonly store: WindowTask;
  /** Call it when a window has been quantized. */
  onQuantized(window: LayerWindow): Promise<void>;
  /** Stores the results that are only in memory, so that the next run resumes after them. */
  checkpoint(): Promise<void>;
}

export class Calibrator implements SweepContext {
  readonly windows: Windows;
  readonly homes: Homes;
  /** The result of an earlier run with the same inputs. */
  cached: Measured | undefined;
  /** Whether the Gram matrices of all layers stay on the disk: in a single window, or after a run with `--keep-moments`. */
  hasAllGram: boolean;
  readonly #opened: OpenedMeasurement;
  readonly #files: CheckedFiles;
  readonly #sums: WindowSums;
  readonly #gramFolder: string;
  /** Writes the Gram matrices that are not finished with a window. */
  readonly #writer: GramWriter | undefined;
  readonly #paged: PagedSums | undefined;
  /** Set if Gram matrices stay at their homes. */
  readonly #remote: RemoteGram | undefined;
  readonly #results: Pick<PassResult, 'shares' | 'stateBytes'>[] = [];
  /** Set once a pass has run all layers at once. */
  #whole: PassResult | undefined;
  #atHomes: ReadonlyMap<number, GramAtHome> = new Map();
  #leftOut: readonly number[] = [];

  private constructor(
    opened: OpenedMeasurement,
    windows: Windows,
    files: CheckedFiles,
    gramFolder: string,
  ) {
    const { request, ports, context, prepared } = opened;
    const { offer, memoryBytesMax, pageOut, kernels } = ports;
    const { model } = prepared;
    this.windows = windows;
    this.homes = context.homes;
    this.hasAllGram = isSingle(windows);
    this.#opened = opened;
    this.#files = files;
    this.#sums = new WindowSums(opened, files, gramFolder, windows.holdsResults === true);
    this.#gramFolder = gramFolder;
    this.#writer = request.calibration.moments && new GramWriter(gramFolder, ports, context.drain);
    const memory = { memoryBytes: offer.memoryBytes, memoryBytesMax };
    if (!isSingle(windows) && addsInPlace(model, windows.all, memory)) {
      const bytes = pagedSumsBytes(model, windows.all, memory);
      this.#paged = new PagedSums(model, bytes, pageOut, kernels);
    }
    if (request.keepsGramAtHomes && (isSingle(windows) || windows.overlap === 'all'))
      this.#remote = new RemoteGram({ ...ports, provenance: this.homes.provenance });
  }

  static async open(opened: OpenedMeasurement, windows: Windows): Promise<Calibrator> {
    const { ports, name } = opened;
    // Several windows delete their Gram matrices, and must not touch those that a single one has kept.
    const gramFolder = isSingle(windows)
      ? gramId(ports.sha256, name)
      : runId(ports.sha256, ['streamed moments', name]);
    const files = await CheckedFiles.open(['sums', gramFolder], ports);
    const calibrator = new Calibrator(opened, windows, files, gramFolder);
    calibrator.#leftOut = await files.readJson(LEFT_OUT, []);
    calibrator.cached = await calibrator.#findCached();
    return calibrator;
  }

  /** It covers all inputs of the calibration. */
  get id(): string {
    return this.#opened.name;
  }

  /** Undefined for a single window, which needs no drafts. */
  get draftId(): string | undefined {
    return isSingle(this.windows) ? undefined : this.id;
  }

  get chunks(): number {
    return this.#opened.calibration.chunks.length - this.#leftOut.length;
  }

  get isFinished(): boolean {
    const layers = this.#sums.listLayers(ALL_LAYERS);
    return this.#whole !== undefined || layers.every((layer) => this.#sums.has(layer));
  }

  /** @param refined the first window whose Gram matrices are needed; if they are gone, the task starts over */
  async createTask(refined?: LayerWindow): Promise<CalibrationTask> {
    const { request, ports, context } = this.#opened;
    const [windowed, sums] = [await this.#openPass(), this.#sums];
    const { boundary, tokens, pass } = windowed;
    const isLost = boundary > 0 && !sums.has(boundary - 1);
    if (isLost || !(await sums.hasGram({ from: refined?.from ?? boundary, to: boundary })))
      await windowed.drop();
    if (this.windows.holdsResults) windowed.holdActivations();
    let storedTo = windowed.boundary;
    // Deleting Gram matrices must not meet those that another window has written but not yet listed, or a checkpoint.
    const gramFolder = new Mutex();
    const dropGramBefore = async (from: number): Promise<void> => {
      if (!this.hasAllGram) await gramFolder.run(() => sums.dropGramExcept({ from, to: storedTo }));
    };
    let checkpointMs = ports.clock.now();
    const checkpoint = async (): Promise<void> => {
      if (!this.windows.holdsResults) return;
      await gramFolder.run(() => sums.storeGram().then(() => windowed.checkpoint()));
      checkpointMs = ports.clock.now();
    };
    await dropGramBefore(refined?.from ?? storedTo);
    await pass.store.dropAtHomes();
    this.homes.provenance.noteResult(() => this.#discard());
    const beginProgress = once(async () => windowed.beginProgress());
    const results = new Map<LayerWindow, PassResult>();
    const compute: WindowTask = {
      tokens,
      readsSource: true,
      needs: (window) => windowed.needs(window),
      run: async (window, homes) => {
        if (window === ALL_LAYERS) {
          if (windowed.boundary === 0) return await this.#runWhole();
          // The first layers have run during the download.
          await fetchSource(request.source, request.described, context.progress, context.drain);
        }
        await beginProgress();
        this.#paged?.start(window.from);
        results.set(window, await windowed.run(window, homes));
      },
    };
    const store: WindowTask = {
      ...compute,
      tokens: 0,
      run: async (window, homes) => {
        if (this.#whole !== undefined) return;
        const [result, layers] = [results.get(window), windowed.layersOf(window)];
        assert(result !== undefined, 'the window has run');
        results.delete(window);
        // A looped layer adds to the total of its earlier visits.
        if (sums.listEarlierVisits(layers).length > 0) await homes.earlierWindow;
        await gramFolder.run(async () => {
          const atHomes = await this.#takeResult(result, layers, homes);
          for (const layer of sums.listLayers(layers))
            await sums.keep(layer, await result.sumsOf(layer), atHomes.get(layer)?.entries);
          await pass.store.clear(layers);
          storedTo = Math.max(storedTo, layers.to);
        });
      },
      commit: async (window) => {
        if (this.#whole !== undefined) return;
        const layers = windowed.layersOf(window);
        await gramFolder.run(() => windowed.advance(window));
        if (ports.clock.now() - checkpointMs >= CHECKPOINT_MS) await checkpoint();
        await sums.dropEarlierTotals(layers);
      },
    };
    const onQuantized = async (window: LayerWindow): Promise<void> => {
      this.#remote?.forget(await sums.readGramEntries(window));
      // The last window's Gram matrices stay, so that a damaged block can still be repaired. They need no checkpoint.
      if (window.to < pass.model.layers.length) await dropGramBefore(window.to);
      else if (this.windows.holdsResults) await gramFolder.run(() => windowed.checkpoint());
    };
    return { compute, store, onQuantized, checkpoint };
  }

  /** Prepares the next sweep. @throws FaultError if no chunk is left */
  async restart({ chunks, message }: BadChunks): Promise<void> {
    this.#opened.context.report({ type: 'notice', text: message });
    if (chunks.length >= this.chunks) throw new FaultError(measureFaults.nothingLeft);
    await this.drop();
    this.#leftOut = [...this.#leftOut, ...chunks].sort((a, b) => a - b);
    await this.#files.writeJson(LEFT_OUT, this.#leftOut);
  }

  /** The results of a window that has been stored. */
  async read(window: LayerWindow): Promise<{ entries: MatrixEntry[]; moments?: GramStore }> {
    const entries: MatrixEntry[] = [];
    const [model, { kernels }] = [this.#modelOfSums, this.#opened.ports];
    for (const layer of this.#sums.listLayers(window)) {
      const measured = await addVisits(model, layer, this.#sums.sumsOf, kernels);
      if (measured !== undefined) entries.push(...layerEntries(measured));
    }
    return { entries, moments: await this.#openGram(await this.#sums.readGramEntries(window)) };
  }

  /** Returns the imatrix, once all windows have run. */
  async finish(): Promise<Measured> {
    const { request, ports, context, prepared, name, events } = this.#opened;
    const [whole, writer] = [this.#whole, this.#writer];
    for (const [layer, { entries }] of this.#atHomes) writer?.expect(layer, entries);
    const sums = whole ?? { chunks: this.chunks, sumsOf: this.#sums.sumsOf };
    const matrix = await matrixOf(sums, this.#modelOfSums, this.#opened, writer).catch(
      async (error: unknown) => {
        await whole?.chains?.end(false);
        throw error;
      },
    );
    for (const event of sharesEvents(this.#results)) context.report(event);
    await request.source.checkUnchanged();
    const gram = await this.#sums.readGramEntries(ALL_LAYERS);
    const forget = async (): Promise<void> => {
      const comparisons = whole && ports.offloading?.comparisons;
      const offloaded = comparisons?.filter(({ sums }) => sums?.id === prepared.id);
      await keepFinished(name, { matrix, events: events.filter(isMatrixEvent), offloaded }, ports);
      if (writer !== undefined && whole === undefined)
        await keepChecked(this.#gramFolder, new TextEncoder().encode(JSON.stringify(gram)), ports);
      await prepared.files.drop();
    };
    const remote = this.#atHomes.size > 0 ? this.#remote : undefined;
    const moments = await (whole ? writer?.end(remote) : this.#openGram(gram));
    const shares = addShares(this.#results.flatMap((result) => result.shares));
    const { draftId } = this;
    return { matrix, events, moments, draftId, shares, chains: whole?.chains, forget };
  }

  /** Deletes what it has stored between windows. */
  async drop(): Promise<void> {
    this.#sums.heldGram?.clear();
    const windowed = await this.#openPass();
    await windowed.drop();
    await windowed.pass.files.drop();
    await this.#files.drop();
  }

  /** The cached matrix, if no banned guest has made it. Several windows need only the digests of its Gram matrices. */
  async #findCached(): Promise<Measured | undefined> {
    const { request, ports, calibration, prepared, name, events, noting } = this.#opened;
    const isRefined = request.calibration.moments;
    const finished = await findFinished(name, ports);
    const kept = isRefined && (await findGram(gramId(ports.sha256, name), ports));
    const index = isRefined && (await findChecked(this.#gramFolder, ports));
    if (isSingle(this.windows) || finished?.offloaded?.length) await this.#opened.openGuests();
    if (finished === undefined || (isRefined && !kept && !index)) return undefined;
    const { matrix: stored, measuredAt, offloaded = [] } = finished;
    if (ports.offloading?.restsOn(offloaded) === false) return undefined;
    await prepared.files.drop();
    await ports.offloading?.dropSums(prepared.id, async () => undefined);
    for (const event of finished.events) noting(event);
    await request.source.checkUnchanged();
    this.hasAllGram ||= kept !== undefined;
    const gram = index ? JSON.parse(new TextDecoder().decode(index.bytes)) : [];
    const moments = kept ?? (await this.#openGram(gram));
    const matrix = { ...stored, datasets: calibration.datasets };
    const { draftId } = this;
    return { matrix, measuredAt, events, moments, draftId, shares: [], forget: async () => {} };
  }

  async #runWhole(): Promise<void> {
    this.#whole = await measureAllLayers(this.#opened, this.#writer);
    this.#atHomes = await this.#takeResult(this.#whole, ALL_LAYERS, this.homes);
  }

  /** Notes who has done the work. @returns the Gram matrices that have stayed at their homes */
  async #takeResult({ pass, shares, stateBytes }: PassResult, layers: LayerRange, homes: Homes) {
    this.#results.push({ shares, stateBytes });
    const atHomes = await pass.store.listAtHomes(layers);
    this.#remote?.add(atHomes.values(), homes.open(pass.run));
    return atHomes;
  }

  async #discard(): Promise<void> {
    const { name, ports } = this.#opened;
    await this.drop();
    await dropChecked(name, ports);
    await (await ports.measurements.open(this.#gramFolder)).drop();
  }

  /** Sums no longer have the Gram matrices that a window or a home has finished. */
  get #modelOfSums(): MeasuredModel {
    const { model } = this.#opened.prepared;
    const statistics = model.statistics.map((own, layer) =>
      this.#whole && !this.#atHomes.has(layer) ? own : withoutGram(own),
    );
    return { ...model, statistics };
  }

  async #openPass(): Promise<WindowedPass> {
    const { ports, context } = this.#opened;
    const [leftOut, paged] = [this.#leftOut, this.#paged];
    // The measurement's own folder is that of a pass through all layers, whose weights may not be proven yet.
    const id = runId(ports.sha256, ['window', this.#gramFolder, ...leftOut]);
    const fields = [...this.#opened.prepared.fields, ...leftOut];
    const files = await ports.measurements.open(id);
    const prepared = { ...this.#opened.prepared, id, fields, files };
    const pass = {
      ...this.#opened.describe(prepared, await localFetching(prepared, ports)),
      badChunks: (chunks: readonly number[]) => new BadChunks(chunks),
      keepsGramAtHomes: this.#remote !== undefined,
      paged,
      leftOut,
    };
    const own = paged ? { ...ports, network: undefined } : ports;
    return await WindowedPass.open(pass, this.windows.all, own, context);
  }

  async #openGram(entries: readonly LockedGram[]): Promise<GramStore | undefined> {
    const { request, ports } = this.#opened;
    if (!request.calibration.moments) return undefined;
    const files = await ports.measurements.open(this.#gramFolder);
    const { heldGram } = this.#sums;
    return gramStoreOf(this.#gramFolder, files, entries, { ...ports, heldGram }, this.#remote);
  }
}
