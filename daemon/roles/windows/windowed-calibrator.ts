/**
 * Computes an importance matrix in several windows.
 *
 *   windowed-pass.ts ──▶ sums of a window's layers ──▶ their entries, which stay; their Gram matrices, until they are used
 */

import { FaultError } from '../../../proto/fault.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { withoutGram } from '../../core/importance/gram.ts';
import type { MatrixEntry } from '../../core/importance/importance-matrix.ts';
import { layerEntries } from '../../core/importance/measured.ts';
import { gramOffset } from '../../core/importance/statistics.ts';
import { isLastVisit, visitsOf } from '../../core/models/forward/visits.ts';
import type { Statistic } from '../../core/models/forward.ts';
import { addsInPlace, pagedSumsBytes } from '../../core/run/disk-use.ts';
import { ALL_LAYERS, type LayerWindow } from '../../core/run/windows.ts';
import { assert } from '../../util/assert.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import { Mutex } from '../../util/mutex.ts';
import { once } from '../../util/once.ts';
import type { Homes } from '../pass/homes.ts';
import {
  addVisits,
  type Measured,
  matrixOf,
  type OpenedMeasurement,
  type PassResult,
  type Reused,
  sharesEvents,
} from '../pass/measure.ts';
import { measureFaults } from '../pass/measure-faults.ts';
import type { Measuring } from '../pass/prepare-measure.ts';
import { addSums } from '../shared/add-sums.ts';
import { addShares } from '../shared/machines.ts';
import { RemoteGram } from '../shared/remote-gram.ts';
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
import {
  type BadChunks,
  type CalibrationTask,
  type Calibrator,
  prepareLocalPass,
  WholeCalibrator,
} from './calibrator.ts';
import { CheckedFiles, REMOVALS_AT_A_TIME } from './checked-files.ts';
import type { SweepContext, WindowTask } from './sweep.ts';
import { WindowedPass } from './windowed-pass.ts';
import { isSingle, type Windows } from './windows.ts';

const LEFT_OUT = 'left out';

type LayerRange = Pick<LayerWindow, 'from' | 'to'>;

export interface OpenCalibration extends SweepContext {
  readonly calibrator: Calibrator;
  /** The result of an earlier run with the same inputs. */
  readonly cached: Reused | undefined;
}

export async function openCalibrator(
  opened: OpenedMeasurement,
  windows: Windows,
): Promise<OpenCalibration> {
  const calibrator = isSingle(windows)
    ? await WholeCalibrator.open(opened)
    : await WindowedCalibrator.open(opened, windows);
  return {
    calibrator,
    cached: await calibrator.findCached(),
    windows,
    homes: opened.context.homes,
  };
}

export class WindowedCalibrator implements Calibrator {
  readonly #opened: OpenedMeasurement;
  readonly #windows: Windows;
  /** The sums of each finished layer, and the digests of its Gram matrices; of a looped layer, the total of its visits so far. */
  readonly #layers: CheckedFiles;
  readonly #gramFolder: string;
  readonly #paged: PagedSums | undefined;
  /** Set if the Gram matrices of a window stay at their homes. */
  readonly #remote: RemoteGram | undefined;
  readonly #results: Pick<PassResult, 'shares' | 'stateBytes'>[] = [];
  #leftOut: readonly number[] = [];
  /** Whether a run with `--keep-moments` has left the Gram matrices of all layers. */
  hasAllGram = false;

  private constructor(opened: OpenedMeasurement, windows: Windows, layers: CheckedFiles) {
    const { sha256, offer, memoryBytesMax, pageOut } = opened.ports;
    const { model } = opened.prepared;
    this.#opened = opened;
    this.#windows = windows;
    this.#layers = layers;
    this.#gramFolder = runId(sha256, ['streamed moments', opened.name]);
    const memory = { memoryBytes: offer.memoryBytes, memoryBytesMax };
    const bytes = pagedSumsBytes(model, windows.all, memory);
    const isInPlace = addsInPlace(model, windows.all, memory);
    this.#paged = isInPlace
      ? new PagedSums(model, bytes, pageOut, opened.ports.kernels)
      : undefined;
    const { provenance } = opened.context.homes;
    const staysAtHomes = windows.overlap === 'all' && opened.request.keepsGramAtHomes;
    this.#remote = staysAtHomes ? new RemoteGram({ ...opened.ports, provenance }) : undefined;
  }

  static async open(opened: OpenedMeasurement, windows: Windows) {
    const layers = await CheckedFiles.open(['sums', opened.name], opened.ports);
    const calibrator = new WindowedCalibrator(opened, windows, layers);
    calibrator.#leftOut = await layers.readJson(LEFT_OUT, []);
    return calibrator;
  }

  /** The id covers all inputs of the calibration. */
  get id(): string {
    return this.#opened.name;
  }

  get chunks(): number {
    return this.#opened.calibration.chunks.length - this.#leftOut.length;
  }

  get isFinished(): boolean {
    return this.#listLayers(ALL_LAYERS).every((layer) => this.#layers.has(`gram/${layer}`));
  }

  /** Unless `--keep-moments` has kept the Gram matrices, the cache has only their digests. */
  async findCached(): Promise<Reused | undefined> {
    const { request, ports, name, calibration, events, noting } = this.#opened;
    const finished = await findFinished(name, ports);
    const index = await findChecked(this.#gramFolder, ports);
    const { moments: isRefined } = request.calibration;
    const kept = isRefined && (await findGram(gramId(ports.sha256, name), ports));
    if (finished === undefined || (isRefined && !index && !kept)) return undefined;
    if (finished.offloaded?.length) return undefined;
    for (const event of finished.events) noting(event);
    const matrix = { ...finished.matrix, datasets: calibration.datasets };
    const gram = index ? JSON.parse(new TextDecoder().decode(index.bytes)) : [];
    const moments = kept ?? (await this.#openGram(gram));
    this.hasAllGram = kept !== undefined;
    return { matrix, measuredAt: finished.measuredAt, events, moments, draftId: name };
  }

  async createTask(refined?: LayerWindow): Promise<CalibrationTask> {
    const windowed = await this.#openPass();
    const { boundary, tokens, pass } = windowed;
    const isLost = boundary > 0 && !this.#layers.has(`gram/${boundary - 1}`);
    if (isLost || !(await this.#hasGram({ from: refined?.from ?? boundary, to: boundary })))
      await windowed.drop();
    let storedTo = windowed.boundary;
    await this.#dropGramExcept({ from: refined?.from ?? storedTo, to: storedTo });
    await pass.store.dropAtHomes();
    this.#opened.context.homes.provenance.noteResult(() => this.#discard());
    const beginProgress = once(async () => windowed.beginProgress());
    const results = new Map<LayerWindow, PassResult>();
    // Deleting Gram matrices must not meet those that another window has written, but not yet listed.
    const gramFolder = new Mutex();
    const compute: WindowTask = {
      tokens,
      readsSource: true,
      needs: (window) => windowed.needs(window),
      run: async (window, homes) => {
        await beginProgress();
        this.#paged?.start(window.from);
        results.set(window, await windowed.run(window, homes));
      },
    };
    const store: WindowTask = {
      ...compute,
      tokens: 0,
      run: async (window, homes) => {
        const result = results.get(window);
        assert(result !== undefined, 'the window has run');
        results.delete(window);
        // A looped layer adds to the total of its earlier visits.
        if (this.#listEarlierVisits(window).length > 0) await homes.earlierWindow;
        await gramFolder.run(async () => {
          await this.#keepWindow(window, homes, pass, result);
          storedTo = Math.max(storedTo, window.to);
        });
      },
      commit: async (window) => {
        await windowed.advance(window);
        for (const visit of this.#listEarlierVisits(window))
          await this.#layers.remove(`total/${visit}`);
      },
    };
    const dropGram = async (window: LayerWindow): Promise<void> => {
      this.#remote?.forget(await this.#readGramEntries(window));
      // The last window's Gram matrices stay, so that a damaged block can still be repaired.
      if (window.to < pass.model.layers.length)
        await gramFolder.run(() => this.#dropGramExcept({ from: window.to, to: storedTo }));
    };
    return { compute, store, dropGram };
  }

  async restart({ chunks, message }: BadChunks): Promise<void> {
    this.#opened.context.report({ type: 'notice', text: message });
    if (chunks.length >= this.chunks) throw new FaultError(measureFaults.nothingLeft);
    await this.drop();
    this.#leftOut = [...this.#leftOut, ...chunks].sort((a, b) => a - b);
    await this.#layers.writeJson(LEFT_OUT, this.#leftOut);
  }

  /** The results of a window that has been measured. */
  async read(window: LayerWindow): Promise<{ entries: MatrixEntry[]; moments?: GramStore }> {
    const entries: MatrixEntry[] = [];
    const model = { ...this.#opened.prepared.model, statistics: this.#statistics };
    for (const layer of this.#listLayers(window)) {
      const measured = await addVisits(
        model,
        layer,
        (at) => this.#layers.read(`sums/${at}`),
        this.#opened.ports.kernels,
      );
      if (measured !== undefined) entries.push(...layerEntries(measured));
    }
    return { entries, moments: await this.#openGram(await this.#readGramEntries(window)) };
  }

  async finish(): Promise<Measured> {
    const { request, ports, context, prepared, calibration, name, events, noting } = this.#opened;
    const statistics = this.#statistics;
    const matrix = await matrixOf(
      { chunks: this.chunks, sumsOf: (layer) => this.#layers.read(`sums/${layer}`) },
      { model: { ...prepared.model, statistics }, calibration, options: request.calibration },
      ports,
      noting,
    );
    for (const event of sharesEvents(this.#results)) context.report(event);
    const gram = await this.#readGramEntries(ALL_LAYERS);
    const forget = async (): Promise<void> => {
      await keepFinished(name, { matrix, events: events.filter(isMatrixEvent) }, ports);
      await keepChecked(this.#gramFolder, new TextEncoder().encode(JSON.stringify(gram)), ports);
    };
    const moments = await this.#openGram(gram);
    const shares = addShares(this.#results.flatMap((result) => result.shares));
    return { matrix, events, moments, shares, chains: undefined, forget, draftId: name };
  }

  async drop(): Promise<void> {
    const windowed = await this.#openPass();
    await windowed.drop();
    await windowed.pass.files.drop();
    await this.#layers.drop();
  }

  async #discard(): Promise<void> {
    await this.drop();
    await dropChecked(this.#opened.name, this.#opened.ports);
  }

  /** The statistics are stored without their Gram matrices. */
  get #statistics(): Statistic[][] {
    return this.#opened.prepared.model.statistics.map(withoutGram);
  }

  #listLayers({ from, to }: LayerRange): number[] {
    return [...this.#opened.prepared.model.layers.keys()].slice(from, to);
  }

  #visitBefore(layer: number): number | undefined {
    return visitsOf(this.#opened.prepared.model.layers, layer).findLast((visit) => visit < layer);
  }

  #listEarlierVisits(window: LayerWindow): number[] {
    return this.#listLayers(window).flatMap((layer) => this.#visitBefore(layer) ?? []);
  }

  async #openPass(): Promise<WindowedPass> {
    const { ports, context, name } = this.#opened;
    const leftOut = this.#leftOut;
    // The measurement's own folder may have sums from a run in one window, whose weights are not proven yet.
    const files = await ports.measurements.open(runId(ports.sha256, ['window', name, ...leftOut]));
    const { fields, ...layers } = this.#opened.prepared;
    const prepared = { ...layers, fields: [...fields, ...leftOut], files };
    const pass = await prepareLocalPass(this.#opened, prepared);
    const paged = this.#paged;
    const own = paged ? { ...ports, network: undefined } : ports;
    const keepsGramAtHomes = this.#remote !== undefined;
    return await WindowedPass.open(
      { ...pass, paged, leftOut, keepsGramAtHomes },
      this.#windows.all,
      own,
      context,
    );
  }

  async #keepWindow(window: LayerWindow, homes: Homes, pass: Measuring, result: PassResult) {
    const { shares, stateBytes, sumsOf } = result;
    this.#results.push({ shares, stateBytes });
    const atHomes = await pass.store.listAtHomes(window);
    this.#remote?.add(atHomes.values(), homes.open(pass.run));
    for (const layer of this.#listLayers(window))
      await this.#keep(layer, await sumsOf(layer), atHomes.get(layer)?.entries);
    await pass.store.clear(window);
  }

  /** @param atHome the layer's Gram matrices, if its home has finished them */
  async #keep(layer: number, bytes: Uint8Array, atHome?: readonly LockedGram[]): Promise<void> {
    const { ports, context } = this.#opened;
    const { model } = this.#opened.prepared;
    const statistics = model.statistics[layer] ?? [];
    const earlier = this.#visitBefore(layer);
    const total = earlier === undefined ? bytes : await this.#layers.read(`total/${earlier}`);
    if (earlier !== undefined) await addSums(statistics, total, bytes, ports.kernels);
    const writer = new GramWriter(this.#gramFolder, ports, context.drain);
    if (atHome !== undefined) writer.expect(layer, atHome);
    if (isLastVisit(model.layers, layer)) await writer.add({ statistics, bytes: total }, layer);
    else await this.#layers.write(`total/${layer}`, total);
    await this.#layers.write(`sums/${layer}`, bytes.subarray(0, gramOffset(statistics)));
    await this.#layers.writeJson(`gram/${layer}`, writer.entries);
  }

  async #readGramEntries(layers: LayerRange): Promise<LockedGram[]> {
    const entries: LockedGram[] = [];
    for (const layer of this.#listLayers(layers))
      entries.push(...(await this.#layers.readJson(`gram/${layer}`, [])));
    return entries;
  }

  async #listGramFiles(layers: LayerRange): Promise<string[]> {
    const entries = await this.#readGramEntries(layers);
    return entries.flatMap(({ digests }) => digests.filter((digest) => digest !== null));
  }

  async #hasGram(layers: LayerRange): Promise<boolean> {
    const folder = await this.#opened.ports.measurements.open(this.#gramFolder);
    const stored = new Set(await folder.list());
    return (await this.#listGramFiles(layers)).every((name) => stored.has(name));
  }

  async #dropGramExcept(layers: LayerRange): Promise<void> {
    const folder = await this.#opened.ports.measurements.open(this.#gramFolder);
    const kept = new Set(await this.#listGramFiles(layers));
    const others = (await folder.list()).filter((name) => !kept.has(name));
    await mapConcurrently(others, REMOVALS_AT_A_TIME, (name) => folder.remove(name));
  }

  async #openGram(entries: readonly LockedGram[]): Promise<GramStore | undefined> {
    const { request, ports } = this.#opened;
    if (!request.calibration.moments) return undefined;
    const files = await ports.measurements.open(this.#gramFolder);
    return gramStoreOf(this.#gramFolder, files, entries, ports, this.#remote);
  }
}
