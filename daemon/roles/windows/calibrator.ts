/**
 * Defines the calibration as a task of a sweep, and implements it for a run that keeps the sums of all layers.
 *
 * Read next: windowed-calibrator.ts, which keeps the Gram matrices of only one window.
 */

import { ALL_LAYERS, type LayerWindow } from '../../core/run/windows.ts';
import { assert } from '../../util/assert.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import type { Homes } from '../pass/homes.ts';
import {
  findMeasured,
  type Measured,
  measure,
  type OpenedMeasurement,
  type Reused,
} from '../pass/measure.ts';
import { localFetching, type Measuring, type Prepared } from '../pass/prepare-measure.ts';
import type { WindowTask } from './sweep.ts';
import { WindowedPass } from './windowed-pass.ts';

/** Earlier windows were calibrated with these chunks, so the sweep has to restart without them. */
export class BadChunks extends Error {
  readonly chunks: readonly number[];

  constructor(chunks: readonly number[]) {
    const why = `chunk ${chunks.join(', ')} produces NaN or infinity and is left out`;
    super(`${why}: the calibration starts again at the first layer`);
    this.chunks = chunks;
  }
}

export interface CalibrationTask {
  /** @throws BadChunks */
  readonly compute: WindowTask;
  /** Finishes and stores the sums that `compute` has left. */
  readonly store?: WindowTask;
  /** Call it when a window has been quantized. */
  dropGram?(window: LayerWindow): Promise<void>;
}

export interface Calibrator {
  readonly isFinished: boolean;
  /** Whether the Gram matrices of all layers stay on the disk. */
  readonly hasAllGram: boolean;
  findCached(): Promise<Reused | undefined>;
  /** @param refined the first window whose Gram matrices are needed; if they are gone, the task starts over */
  createTask(refined?: LayerWindow): Promise<CalibrationTask>;
  /** Prepares the next sweep. @throws FaultError if no chunk is left */
  restart(bad: BadChunks): Promise<void>;
  /** Returns the imatrix, once all windows have run. */
  finish(): Promise<Measured>;
  /** Deletes what it has stored between windows. */
  drop(): Promise<void>;
}

/** Describes a pass through weights that are on this machine. */
export async function prepareLocalPass(
  { request, ports, calibration }: OpenedMeasurement,
  prepared: Prepared,
): Promise<Measuring> {
  return {
    ...prepared,
    ...(await localFetching(prepared, ports)),
    stage: request.stage ?? 'measure',
    variants: [{ ...prepared, source: request.source }],
    calibration,
    options: request.calibration,
    badChunks: (chunks) => new BadChunks(chunks),
  };
}

export class WholeCalibrator implements Calibrator {
  readonly hasAllGram = true;
  readonly #opened: OpenedMeasurement;
  /** The pass through early windows. Only a source on a hub has them. */
  #early: WindowedPass | undefined;
  #measured: Measured | undefined;

  private constructor(opened: OpenedMeasurement, early?: WindowedPass) {
    this.#opened = opened;
    this.#early = early;
  }

  static async open(opened: OpenedMeasurement): Promise<WholeCalibrator> {
    const { request, ports, context, prepared } = opened;
    if (request.source.remote === undefined) return new WholeCalibrator(opened);
    const pass = await prepareLocalPass(opened, prepared);
    return new WholeCalibrator(opened, await WindowedPass.open(pass, [ALL_LAYERS], ports, context));
  }

  get isFinished(): boolean {
    return this.#measured !== undefined;
  }

  findCached(): Promise<Reused | undefined> {
    return findMeasured(this.#opened);
  }

  async createTask(): Promise<CalibrationTask> {
    const compute: WindowTask = {
      tokens: this.#early?.tokens ?? 0,
      readsSource: true,
      needs: (window) => window === ALL_LAYERS || this.#early?.needs(window) === true,
      run: (window, homes) => this.#run(window, homes),
      commit: async (window) => await this.#early?.advance(window),
    };
    return { compute };
  }

  /** A pass through all layers at once can leave out a chunk by itself. */
  async restart({ message }: BadChunks): Promise<void> {
    this.#opened.context.report({ type: 'notice', text: message });
    await this.#early?.pass.store.clear();
    await this.drop();
  }

  async finish(): Promise<Measured> {
    assert(this.#measured !== undefined, 'all layers have run');
    return this.#measured;
  }

  async drop(): Promise<void> {
    await this.#early?.drop();
    this.#early = undefined;
  }

  async #run(window: LayerWindow, homes: Homes): Promise<void> {
    const { request, context } = this.#opened;
    const early = this.#early;
    if (window !== ALL_LAYERS) return void (await early?.run(window, homes));
    if (early !== undefined && early.boundary > 0 && !early.isFinished) {
      await fetchSource(request.source, request.described, context.progress, context.drain);
      early.beginProgress();
      await early.run(ALL_LAYERS, homes);
    }
    await this.drop();
    this.#measured = await measure(this.#opened);
  }
}
