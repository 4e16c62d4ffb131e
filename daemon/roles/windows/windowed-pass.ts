/**
 * Runs a pass window by window, and keeps the activations between two windows on the disk.
 *
 *   stored activations ──▶ the layers of a window, pipelined over the machines ──▶ stored activations
 *
 * Each group meets the same kernels however the layers are cut, so the results have the same bytes.
 */

import type { Report } from '../../../proto/events/events.ts';
import { GROUP_CHUNKS, groupSizes } from '../../core/calibration/chunks.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { ALL_LAYERS, type LayerRange, type LayerWindow } from '../../core/run/windows.ts';
import { Waiters } from '../../util/waiters.ts';
import type { Homes } from '../pass/homes.ts';
import { type PassResult, runPass } from '../pass/measure.ts';
import type { MeasureContext, MeasurePorts, Measuring } from '../pass/prepare-measure.ts';
import type { PassWindow } from '../stage/stage-io.ts';
import { CheckedFiles } from './checked-files.ts';

const BOUNDARY = 'boundary';

export class WindowedPass {
  readonly pass: Measuring;
  readonly #activations: CheckedFiles;
  readonly #windows: readonly LayerWindow[];
  /** A window waits here for the chunks that are still in the one before it. */
  readonly #arrivals = new Waiters();
  readonly #ports: MeasurePorts;
  readonly #context: MeasureContext;
  /** All chunks have passed the layers before it. */
  boundary = 0;

  private constructor(
    pass: Measuring,
    activations: CheckedFiles,
    windows: readonly LayerWindow[],
    ports: MeasurePorts,
    context: MeasureContext,
  ) {
    this.pass = pass;
    this.#activations = activations;
    this.#windows = windows;
    this.#ports = ports;
    this.#context = context;
  }

  /** Resumes where the pass has stopped, if one of these windows starts there or has all layers. */
  static async open(
    pass: Measuring,
    windows: readonly LayerWindow[],
    ports: MeasurePorts,
    context: MeasureContext,
  ): Promise<WindowedPass> {
    const activations = await CheckedFiles.open(['activations', pass.id], ports);
    const opened = new WindowedPass(pass, activations, windows, ports, context);
    opened.boundary = await opened.#activations.readJson(BOUNDARY, 0);
    const canResume =
      opened.isFinished || windows.some((each) => opened.layersOf(each).from === opened.boundary);
    if (!canResume) await opened.drop();
    return opened;
  }

  get isFinished(): boolean {
    return this.boundary === this.pass.model.layers.length;
  }

  get tokens(): number {
    const { variants, calibration } = this.pass;
    return variants.length * calibration.chunks.length * calibration.chunkTokens;
  }

  /** Starts the progress bar of a calibration. */
  beginProgress(): void {
    const { calibration, model } = this.pass;
    this.#context.progress.begin('measure', calibration.chunks.length * model.layers.length);
    this.#context.progress.addEarlier(calibration.chunks.length * this.boundary);
  }

  /** The layers that it runs in a window. A single window has all that are left. */
  layersOf(window: LayerWindow): LayerRange {
    const from = window === ALL_LAYERS ? this.boundary : window.from;
    return { from, to: Math.min(window.to, this.pass.model.layers.length) };
  }

  needs(window: LayerWindow): boolean {
    const { from, to } = this.layersOf(window);
    return this.boundary <= from && from < to;
  }

  /** Its results are in the pass's store. They count once `advance` has been called. */
  async run(layers: LayerWindow, homes: Homes): Promise<PassResult> {
    const window = this.#passWindow(layers, homes);
    const { sha256, quarantine } = this.#ports;
    const { variants } = this.pass;
    // Machines store checkpoints under this id, and no other download may resume from them.
    const fields = [window?.from, window?.to, quarantine?.heldId].filter(
      (each) => each !== undefined,
    );
    const run = fields.length > 0 ? runId(sha256, [this.pass.run, ...fields]) : this.pass.run;
    this.#context.homes.provenance.noteResult(() => this.drop());
    // A table of the machines for each window would hide all else.
    const report: Report = (event) => event.type === 'layers' || this.#context.report(event);
    const context = { ...this.#context, homes, report, resumes: false };
    const result = await runPass({ ...this.pass, run, window }, this.#ports, context);
    await this.#ports.store.drop(run);
    for (const variant of variants) await variant.release?.(layers);
    return result;
  }

  /** Records that the window is done, and deletes the activations before it. */
  async advance(window: LayerWindow): Promise<void> {
    const { to } = this.layersOf(window);
    await this.#activations.writeJson(BOUNDARY, to);
    this.boundary = to;
    // The next window may be writing its own.
    const next = this.#windows
      .filter(({ from }) => from === to)
      .map((each) => this.layersOf(each).to);
    const chunks = chunkNumbers(this.pass);
    const states = [to, ...next].flatMap((boundary) =>
      chunks.map((chunk) => `${boundary}/${chunk}`),
    );
    await this.#activations.keepOnly([BOUNDARY, ...states]);
  }

  /** Deletes the activations; the pass would start again. */
  async drop(): Promise<void> {
    this.boundary = 0;
    await this.#activations.drop();
  }

  #passWindow(window: LayerWindow, { earlierWindow }: Homes): PassWindow | undefined {
    const { from, to } = this.layersOf(window);
    if (from === 0 && to === this.pass.model.layers.length) return undefined;
    const activations = this.#activations;
    return {
      from,
      to,
      awaitInput: async (chunk) => {
        const key = `${from}/${chunk}`;
        if (earlierWindow && !activations.has(key))
          await Promise.race([this.#arrivals.wait(key), earlierWindow]);
      },
      readInput: (chunk, into) => activations.read(`${from}/${chunk}`, into),
      writeOutput: async (chunk, state) => {
        const key = `${to}/${chunk}`;
        // The next window may be reading an earlier copy, which has the same bytes.
        if (!activations.has(key)) await activations.write(key, state);
        this.#arrivals.wake(key);
      },
      hasOutput: (chunk) => activations.has(`${to}/${chunk}`),
    };
  }
}

/** Each variant starts a new group. */
function chunkNumbers({ variants, calibration }: Measuring): number[] {
  return variants
    .flatMap(() => groupSizes(calibration.chunks.length))
    .flatMap((length, group) => Array.from({ length }, (_, at) => group * GROUP_CHUNKS + at));
}
