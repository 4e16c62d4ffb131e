/**
 * Computes an importance matrix in several windows.
 *
 *   windowed-pass.ts ──▶ sums of a window's layers ──▶ their entries, which stay; their Gram matrices, until the next window
 */

import { FaultError } from '../../../proto/fault.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import { runId } from '../../core/ids/unit-id.ts';
import type { MatrixEntry } from '../../core/importance/importance-matrix.ts';
import { layerEntries } from '../../core/importance/measured.ts';
import { gramOffset } from '../../core/importance/statistics.ts';
import type { Statistic } from '../../core/models/forward.ts';
import { addsInPlace, pagedSumsBytes } from '../../core/run/disk-use.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import { once } from '../../util/once.ts';
import {
  dropChecked,
  findChecked,
  findFinished,
  isMatrixEvent,
  keepChecked,
  keepFinished,
} from '../measure/finished-matrices.ts';
import {
  findGram,
  type GramStore,
  GramWriter,
  gramId,
  gramStoreOf,
} from '../measure/gram-store.ts';
import {
  type Measured,
  matrixOf,
  openMeasurement,
  type PassResult,
  type Reused,
  sharesEvents,
} from '../measure/measure.ts';
import { measureFaults } from '../measure/measure-faults.ts';
import { PagedSums } from '../measure/paged-sums.ts';
import {
  localFetching,
  type MeasureContext,
  type MeasurePorts,
  type MeasureRequest,
} from '../measure/prepare-measure.ts';
import { addShares } from '../shared/machines.ts';
import { CheckedFiles } from './checked-files.ts';
import type { WindowTask } from './window-task.ts';
import { WindowedPass } from './windowed-pass.ts';

type Measurement = Awaited<ReturnType<typeof openMeasurement>>;

interface MeasurementParts {
  readonly request: MeasureRequest;
  readonly windows: readonly LayerWindow[];
  readonly ports: MeasurePorts;
  readonly context: MeasureContext;
}

/** Earlier windows have been measured with these chunks, so the measurement starts again without them. */
export class ChunksLeftOut extends Error {
  override readonly name = 'ChunksLeftOut';
  readonly chunks: readonly number[];

  constructor(chunks: readonly number[]) {
    super(`chunk ${chunks.join(', ')} produces NaN or infinity and is left out`);
    this.chunks = chunks;
  }
}

const LEFT_OUT = 'left out';

export class WindowedMeasurement {
  readonly #parts: MeasurementParts;
  readonly #measurement: Measurement;
  /** The sums of each finished layer, and the digests of its Gram matrices. */
  readonly #layers: CheckedFiles;
  readonly #gramFolder: string;
  readonly #paged: PagedSums | undefined;
  readonly #results: Pick<PassResult, 'shares' | 'stateBytes'>[] = [];
  #leftOut: readonly number[] = [];
  /** Whether a run with `--keep-moments` has left the Gram matrices of all layers. */
  hasAllGram = false;

  private constructor(parts: MeasurementParts, measurement: Measurement, layers: CheckedFiles) {
    const { sha256, offer, memoryBytesMax, pageOut } = parts.ports;
    const { model } = measurement.prepared;
    this.#parts = parts;
    this.#measurement = measurement;
    this.#layers = layers;
    this.#gramFolder = runId(sha256, ['streamed moments', measurement.name]);
    const memory = { memoryBytes: offer.memoryBytes, memoryBytesMax };
    const bytes = pagedSumsBytes(model, parts.windows, memory);
    const isInPlace = addsInPlace(model, parts.windows, memory);
    this.#paged = isInPlace ? new PagedSums(model, bytes, pageOut) : undefined;
  }

  static async open(parts: MeasurementParts): Promise<WindowedMeasurement> {
    const measurement = await openMeasurement(parts.request, parts.ports, parts.context);
    const layers = await CheckedFiles.open(['sums', measurement.name], parts.ports);
    const opened = new WindowedMeasurement(parts, measurement, layers);
    opened.#leftOut = await layers.readJson(LEFT_OUT, []);
    return opened;
  }

  get id(): string {
    return this.#measurement.name;
  }

  get chunks(): number {
    return this.#measurement.calibration.chunks.length - this.#leftOut.length;
  }

  get isFinished(): boolean {
    return this.#layers.has(`gram/${this.#statistics.length - 1}`);
  }

  /** What an earlier run has measured; unless they were kept, the Gram matrices have only their digests. */
  async findEarlier(): Promise<Reused | undefined> {
    const { request, ports } = this.#parts;
    const { name, calibration, events, noting } = this.#measurement;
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

  /** @param refined the first window whose Gram matrices are needed; if they are gone, it measures from the start */
  async createTask(refined: LayerWindow | undefined): Promise<WindowTask> {
    const { ports, context } = this.#parts;
    const { pass, store } = await this.#openPass();
    const isLost = pass.boundary > 0 && !this.#layers.has(`gram/${pass.boundary - 1}`);
    if (isLost || (refined !== undefined && pass.boundary > refined.to)) await pass.drop();
    context.homes.provenance.noteResult(() => this.#discard());
    const { calibration, prepared } = this.#measurement;
    const beginProgress = once(async () => {
      context.progress.begin('measure', calibration.chunks.length * prepared.model.layers.length);
      context.progress.addEarlier(calibration.chunks.length * pass.boundary);
    });
    return {
      tokens: pass.tokens,
      readsSource: true,
      needs: (window) => pass.needs(window),
      run: async (window) => {
        await beginProgress();
        await (await ports.measurements.open(this.#gramFolder)).drop();
        this.#paged?.start(window.from);
        const { shares, stateBytes, sumsOf } = await pass.run(window);
        this.#results.push({ shares, stateBytes });
        for (const layer of this.#layersOf(window)) await this.#keep(layer, await sumsOf(layer));
        await pass.advance(window);
        await store.clear();
      },
    };
  }

  /** @throws FaultError if no chunk is left */
  async leaveOut({ chunks, message }: ChunksLeftOut): Promise<void> {
    const text = `${message}: the calibration starts again at the first layer`;
    this.#parts.context.report({ type: 'notice', text });
    if (chunks.length >= this.chunks) throw new FaultError(measureFaults.nothingLeft);
    await this.drop();
    this.#leftOut = [...this.#leftOut, ...chunks].sort((a, b) => a - b);
    await this.#layers.writeJson(LEFT_OUT, this.#leftOut);
  }

  /** The results of a window that has been measured. */
  async read(window: LayerWindow): Promise<{ entries: MatrixEntry[]; moments?: GramStore }> {
    const entries: MatrixEntry[] = [];
    const gram: LockedGram[] = [];
    for (const layer of this.#layersOf(window)) {
      const bytes = await this.#layers.read(`sums/${layer}`);
      entries.push(...layerEntries({ statistics: this.#statistics[layer] ?? [], bytes }));
      gram.push(...(await this.#layers.readJson(`gram/${layer}`, [])));
    }
    return { entries, moments: await this.#openGram(gram) };
  }

  /** Once all windows are measured. */
  async finish(): Promise<Measured> {
    const { request, ports, context } = this.#parts;
    const { prepared, calibration, name, events, noting } = this.#measurement;
    const statistics = this.#statistics;
    const matrix = await matrixOf(
      { chunks: this.chunks, sumsOf: (layer) => this.#layers.read(`sums/${layer}`) },
      { model: { ...prepared.model, statistics }, calibration, options: request.calibration },
      ports,
      noting,
    );
    for (const event of sharesEvents(this.#results)) context.report(event);
    const gram: LockedGram[] = [];
    for (const layer of statistics.keys())
      gram.push(...(await this.#layers.readJson(`gram/${layer}`, [])));
    const cache = async (): Promise<void> => {
      await keepFinished(name, { matrix, events: events.filter(isMatrixEvent) }, ports);
      await keepChecked(this.#gramFolder, new TextEncoder().encode(JSON.stringify(gram)), ports);
    };
    const moments = await this.#openGram(gram);
    const shares = addShares(this.#results.flatMap((result) => result.shares));
    const stored = { cache, forget: cache, draftId: name };
    return { matrix, events, moments, shares, chains: undefined, ...stored };
  }

  /** Deletes everything that would resume it. */
  async drop(): Promise<void> {
    const { pass, files } = await this.#openPass();
    await pass.drop();
    await files.drop();
    await this.#layers.drop();
  }

  async #discard(): Promise<void> {
    await this.drop();
    await dropChecked(this.#measurement.name, this.#parts.ports);
  }

  /** As they are stored: without their Gram matrices. */
  get #statistics(): Statistic[][] {
    return this.#measurement.prepared.model.statistics.map((layer) =>
      layer.map((each) => (each.moments ? { ...each, moments: undefined } : each)),
    );
  }

  #layersOf({ from, to }: LayerWindow): number[] {
    return [...this.#measurement.prepared.model.layers.keys()].slice(from, to);
  }

  async #openPass() {
    const { request, windows, ports, context } = this.#parts;
    const { calibration, name } = this.#measurement;
    const leftOut = this.#leftOut;
    // The measurement's own folder may have sums from a run in one window, whose weights are not proven yet.
    const files = await ports.measurements.open(runId(ports.sha256, ['window', name, ...leftOut]));
    const { fields, ...layers } = this.#measurement.prepared;
    const prepared = { ...layers, fields: [...fields, ...leftOut], files };
    const fetching = await localFetching(prepared, ports);
    const measuring = {
      ...prepared,
      ...fetching,
      stage: 'measure',
      variants: [{ ...prepared, source: request.source }],
      calibration,
      options: request.calibration,
      paged: this.#paged,
      leftOut,
      badChunks: (chunks: readonly number[]) => new ChunksLeftOut(chunks),
    } as const;
    const own = this.#paged ? { ...ports, network: undefined } : ports;
    const pass = await WindowedPass.open(measuring, windows, own, { ...context, resumes: false });
    return { pass, files, store: fetching.store };
  }

  async #keep(layer: number, bytes: Uint8Array): Promise<void> {
    const { ports, context } = this.#parts;
    const statistics = this.#measurement.prepared.model.statistics[layer] ?? [];
    const writer = new GramWriter(this.#gramFolder, ports, context.drain);
    await writer.add({ statistics, bytes });
    await this.#layers.write(`sums/${layer}`, bytes.subarray(0, gramOffset(statistics)));
    await this.#layers.writeJson(`gram/${layer}`, writer.entries);
  }

  async #openGram(entries: readonly LockedGram[]): Promise<GramStore | undefined> {
    const { request, ports } = this.#parts;
    if (!request.calibration.moments) return undefined;
    const files = await ports.measurements.open(this.#gramFolder);
    return gramStoreOf(this.#gramFolder, files, entries, ports);
  }
}
