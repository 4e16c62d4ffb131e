/**
 * Measures an importance matrix as the source streams past.
 *
 *   pass-job.ts ──▶ sums of a layer, over all groups ──▶ its entries, which stay; its Gram matrices, until the next step
 */

import { FaultError } from '../../../proto/fault.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import { runId } from '../../core/ids/unit-id.ts';
import type { MatrixEntry } from '../../core/importance/importance-matrix.ts';
import { layerEntries } from '../../core/importance/measured.ts';
import { addSums } from '../../core/importance/partial-sums.ts';
import { gramOffset } from '../../core/importance/statistics.ts';
import type { Statistic } from '../../core/models/forward.ts';
import type { StreamStep } from '../../core/plan/stream-steps.ts';
import {
  findChecked,
  findFinished,
  isMatrixEvent,
  keepChecked,
  keepFinished,
} from '../measure/finished-matrices.ts';
import { type GramStore, GramWriter, gramStoreOf } from '../measure/gram-store.ts';
import { type Measured, matrixOf, openMeasurement, type Reused } from '../measure/measure.ts';
import { measureFaults } from '../measure/measure-faults.ts';
import type { MeasureContext, MeasurePorts, MeasureRequest } from '../measure/prepare-measure.ts';
import { CheckedFiles } from './checked-files.ts';
import { PagedSums, pagedSumsBytes } from './paged-sums.ts';
import { PassJob } from './pass-job.ts';
import type { StreamJob } from './source-stream.ts';

type Context = Pick<MeasureContext, 'report' | 'drain'>;
type Opened = Awaited<ReturnType<typeof openMeasurement>>;

/** The layers before have been measured with these chunks, so the measurement starts again without them. */
export class ChunksLeftOut extends Error {
  override readonly name = 'ChunksLeftOut';
  readonly chunks: readonly number[];

  constructor(chunks: readonly number[]) {
    super(`chunk ${chunks.join(', ')} produces NaN or infinity and is left out`);
    this.chunks = chunks;
  }
}

const LEFT_OUT = 'left out';

export class StreamedMeasurement {
  readonly opened: Opened;
  readonly #request: MeasureRequest;
  readonly #ports: MeasurePorts;
  readonly #context: Context;
  readonly #files: CheckedFiles;
  /** The folder of the Gram matrices. */
  readonly #folder: string;
  /** The sums of the step in progress, by layer. */
  readonly #sums = new Map<number, Uint8Array>();
  readonly #paged: PagedSums | undefined;
  /** The first layer of that step. */
  #from = 0;
  leftOut: readonly number[] = [];

  private constructor(
    request: MeasureRequest,
    opened: Opened,
    files: CheckedFiles,
    ports: MeasurePorts,
    context: Context,
  ) {
    this.opened = opened;
    this.#request = request;
    this.#files = files;
    this.#ports = ports;
    this.#context = context;
    this.#folder = runId(ports.sha256, ['streamed moments', opened.name]);
    const bytes = pagedSumsBytes(opened.prepared.model, ports.offer.memoryBytes);
    this.#paged = bytes > 0 && ports.pageOut ? new PagedSums(bytes, ports.pageOut) : undefined;
  }

  static async open(request: MeasureRequest, ports: MeasurePorts, context: Context) {
    const opened = await openMeasurement(request, ports, context);
    const files = await CheckedFiles.open(['sums', opened.name], ports);
    const measurement = new StreamedMeasurement(request, opened, files, ports, context);
    measurement.leftOut = await files.readJson(LEFT_OUT, []);
    return measurement;
  }

  get chunks(): number {
    return this.opened.calibration.chunks.length - this.leftOut.length;
  }

  get isFinished(): boolean {
    return this.#files.has(`gram/${this.opened.prepared.model.layers.length - 1}`);
  }

  /** What an earlier run has measured; the Gram matrices have only their digests. */
  async findEarlier(): Promise<Reused | undefined> {
    const { name, calibration, events, noting } = this.opened;
    const finished = await findFinished(name, this.#ports);
    const index = await findChecked(this.#folder, this.#ports);
    if (finished === undefined || (this.#request.calibration.moments && !index)) return undefined;
    if (finished.offloaded?.length) return undefined;
    for (const event of finished.events) noting(event);
    const matrix = { ...finished.matrix, datasets: calibration.datasets };
    const moments = await this.#gramOf(
      index ? JSON.parse(new TextDecoder().decode(index.bytes)) : [],
    );
    return { matrix, measuredAt: finished.measuredAt, events, moments };
  }

  /** @param refined the first step whose Gram matrices are needed; if they are gone, it measures from the start */
  async job(refined?: StreamStep): Promise<StreamJob> {
    const pass = await this.#openPass();
    const isLost = pass.boundary > 0 && !this.#files.has(`gram/${pass.boundary - 1}`);
    if (isLost || (refined !== undefined && pass.boundary > refined.to)) await pass.drop();
    return {
      needs: (step) => pass.needs(step),
      run: async (step) => {
        await (await this.#ports.measurements.open(this.#folder)).drop();
        this.#sums.clear();
        this.#from = step.from;
        await pass.compute(step);
        for (const [layer, bytes] of this.#sums) await this.#keep(layer, bytes);
        this.#sums.clear();
        await pass.advance(step);
      },
    };
  }

  /** @throws FaultError if no chunk is left */
  async leaveOut({ chunks, message }: ChunksLeftOut): Promise<void> {
    const text = `${message}: streaming starts again at the first layer`;
    this.#context.report({ type: 'notice', text });
    if (chunks.length >= this.chunks) throw new FaultError(measureFaults.nothingLeft);
    await (await this.#openPass()).drop();
    await this.#files.drop();
    this.leftOut = [...this.leftOut, ...chunks].sort((a, b) => a - b);
    await this.#files.writeJson(LEFT_OUT, this.leftOut);
  }

  /** The results of a step that has been measured. */
  async resultsOf(step: StreamStep): Promise<{ entries: MatrixEntry[]; moments?: GramStore }> {
    const entries: MatrixEntry[] = [];
    const gram: LockedGram[] = [];
    for (const [at, statistics] of this.#statistics.slice(step.from, step.to).entries()) {
      const bytes = await this.#files.read(`sums/${step.from + at}`);
      entries.push(...layerEntries({ statistics, bytes }));
      gram.push(...(await this.#files.readJson(`gram/${step.from + at}`, [])));
    }
    return { entries, moments: await this.#gramOf(gram) };
  }

  /** Once all steps are measured. */
  async finish(): Promise<Measured> {
    const { prepared, calibration, name, events, noting } = this.opened;
    const [ports, statistics] = [this.#ports, this.#statistics];
    const matrix = await matrixOf(
      { chunks: this.chunks, sumsOf: (layer) => this.#files.read(`sums/${layer}`) },
      { model: { ...prepared.model, statistics }, calibration, options: this.#request.calibration },
      ports,
      noting,
    );
    const gram: LockedGram[] = [];
    for (const layer of statistics.keys())
      gram.push(...(await this.#files.readJson(`gram/${layer}`, [])));
    const forget = async (): Promise<void> => {
      await keepFinished(name, { matrix, events: events.filter(isMatrixEvent) }, ports);
      await keepChecked(this.#folder, new TextEncoder().encode(JSON.stringify(gram)), ports);
    };
    const moments = await this.#gramOf(gram);
    return { matrix, events, moments, shares: [], chains: undefined, forget };
  }

  /** Deletes everything that would resume it. */
  async drop(): Promise<void> {
    await (await this.#openPass()).drop();
    await this.#files.drop();
  }

  /** As they are stored: without their Gram matrices. */
  get #statistics(): Statistic[][] {
    return this.opened.prepared.model.statistics.map((layer) =>
      layer.map((each) => (each.moments ? { ...each, moments: undefined } : each)),
    );
  }

  #openPass(): Promise<PassJob> {
    const { prepared, calibration } = this.opened;
    const { source, calibration: options } = this.#request;
    const paged = this.#paged;
    const zeros = async (copy: string, layer: number, bytes: number): Promise<Uint8Array> =>
      paged?.zeros(`${copy} ${layer - this.#from}`, bytes) ?? new Uint8Array(bytes);
    const keepSums = async (layer: number, _group: number, bytes: Uint8Array): Promise<void> => {
      const total = this.#sums.get(layer) ?? (await zeros('total', layer, bytes.length));
      addSums(prepared.model.statistics[layer] ?? [], total, bytes);
      this.#sums.set(layer, total);
    };
    const pass = {
      ...{ ...prepared, variants: [{ ...prepared, source }], calibration, keepSums },
      pagedSums: paged && ((layer: number, bytes: number) => zeros('group', layer, bytes)),
      ...{ leftOut: this.leftOut, waveChunks: options.waveChunks },
      badChunks: (chunks: readonly number[]) => new ChunksLeftOut(chunks),
    };
    return PassJob.open(pass, this.#ports, this.#context.drain);
  }

  async #keep(layer: number, bytes: Uint8Array): Promise<void> {
    const statistics = this.opened.prepared.model.statistics[layer] ?? [];
    const writer = new GramWriter(this.#folder, this.#ports, this.#context.drain);
    await writer.add({ statistics, bytes });
    await this.#files.write(`sums/${layer}`, bytes.subarray(0, gramOffset(statistics)));
    await this.#files.writeJson(`gram/${layer}`, writer.entries);
  }

  async #gramOf(entries: readonly LockedGram[]): Promise<GramStore | undefined> {
    if (!this.#request.calibration.moments) return undefined;
    const files = await this.#ports.measurements.open(this.#folder);
    return gramStoreOf(this.#folder, files, entries, this.#ports);
  }
}
