/**
 * Calibrates and makes blocks in several windows, wherever the source is.
 *
 *   each window: calibrate ──▶ the tasks that need its imatrix ──▶ delete its Gram matrices
 *
 * Read next: stored-source.ts and streamed-source.ts, which sweep; windowed-pass.ts, window-blocks.ts.
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { Clock } from '../../ports/index.ts';
import type { Measured, Reused } from '../measure/measure.ts';
import type { MeasureContext, MeasurePorts, MeasureRequest } from '../measure/prepare-measure.ts';
import type { CheckedFiles } from './checked-files.ts';
import { type BlocksRequest, blocksLost, deletedSource, WindowBlocks } from './window-blocks.ts';
import type { LaterTasks, WindowHomes, WindowTask } from './window-task.ts';
import { ChunksLeftOut, WindowedMeasurement } from './windowed-measurement.ts';
import type { AfterCalibration, BlockInputs, OutputFiles } from './windows.ts';

export interface WindowParts extends WindowHomes {
  readonly windows: readonly LayerWindow[];
  /** Empty unless the run resumes. */
  readonly state: CheckedFiles;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly drain: AbortSignal;
  /** Called before a sweep reads the source. */
  readonly start: () => Promise<void>;
}

// A machine may lose an output while later windows run, which takes one more sweep.
const SWEEPS_MAX = 3;

export abstract class LayerWindows {
  readonly all: readonly LayerWindow[];
  readonly #parts: WindowParts;
  /** The last one is the calibration that blocks are made with. */
  readonly #measurements: WindowedMeasurement[] = [];
  /** The types of events that the current sweep hides. */
  protected hidden: readonly string[] = [];

  constructor(parts: WindowParts) {
    this.all = parts.windows;
    this.#parts = parts;
  }

  abstract sweep(tasks: readonly WindowTask[]): Promise<void>;

  /** The tasks of later stages that have to join the current sweep. */
  protected abstract tasksAhead(later: LaterTasks): Promise<readonly WindowTask[]>;

  filter(report: Report): Report {
    return (event) => {
      if (!this.hidden.includes(event.type)) report(event);
    };
  }

  async sweepAhead(later: LaterTasks): Promise<void> {
    await this.sweep(await this.tasksAhead(later));
  }

  /** One sweep calibrates, and does all else that is possible before the imatrix is complete. */
  async measure(
    request: MeasureRequest,
    ports: MeasurePorts,
    context: MeasureContext,
    after: AfterCalibration,
  ): Promise<Measured | Reused> {
    const windows = this.all;
    const measurement = await WindowedMeasurement.open({ request, windows, ports, context });
    this.#measurements.push(measurement);
    const earlier = await measurement.findEarlier();
    if (earlier !== undefined) return earlier;
    await request.onBegin?.();
    await this.#retryWithoutBadChunks(async () => {
      if (measurement.isFinished) return;
      await after(measurement, async (tasks, later) => {
        const measuring = await measurement.createTask(this.#firstRefined(tasks));
        await this.sweep([measuring, ...tasks, ...(await this.tasksAhead(later))]);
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
    const measurement = this.#measurements.at(-1);
    for (let sweeps = 0; this.all.some((window) => blocks.needs(window)); sweeps++) {
      if (sweeps === SWEEPS_MAX) throw new FaultError(blocksLost);
      await this.#retryWithoutBadChunks(async () => {
        const refined = measurement?.hasAllGram ? undefined : this.#firstRefined([blocks]);
        const measuring = refined && measurement ? [await measurement.createTask(refined)] : [];
        await this.sweep([...measuring, blocks, ...(await this.tasksAhead(later))]);
      });
    }
    return { source: deletedSource(request.assemblers, this.#parts.clock), isMade: true };
  }

  async drop(): Promise<void> {
    for (const measurement of this.#measurements) await measurement.drop();
    await this.#parts.state.drop();
  }

  #firstRefined(tasks: readonly WindowTask[]): LayerWindow | undefined {
    return this.all.find((window) => tasks.some((task) => task.needsGram?.(window)));
  }

  async #retryWithoutBadChunks(work: () => Promise<void>): Promise<void> {
    for (;;) {
      try {
        return await work();
      } catch (error) {
        const measurement = this.#measurements.at(-1);
        if (!(error instanceof ChunksLeftOut) || measurement === undefined) throw error;
        await measurement.leaveOut(error);
      }
    }
  }

  #outputsKey(outputs: OutputFiles): string {
    const { sha256 } = this.#parts;
    return String(outputs.map(({ file, layout }) => `${file} ${hex(sha256(layout.header))}`));
  }
}
