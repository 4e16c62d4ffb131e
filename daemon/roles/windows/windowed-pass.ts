/**
 * Runs a pass window by window, and keeps the activations between two windows on the disk, or in memory until a checkpoint.
 *
 *   stored activations ──▶ the layers of a window, pipelined over the machines ──▶ stored activations
 *
 * Each group meets the same kernels however the layers are cut, so the results have the same bytes.
 */

import type { Report } from '../../../proto/events/events.ts';
import { GROUP_CHUNKS, groupSizes } from '../../core/calibration/chunks.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { ALL_LAYERS, type LayerRange, type LayerWindow } from '../../core/run/windows.ts';
import { borrowBuffer } from '../../util/buffer-pool.ts';
import { HeldBuffers } from '../../util/held-buffers.ts';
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
  /** Set if activations stay in memory. */
  #held: HeldBuffers | undefined;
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

  /** From now on, only `checkpoint` stores activations and records the progress. */
  holdActivations(): void {
    this.#held = new HeldBuffers();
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
    if (this.#held === undefined) await this.#record(to);
    this.boundary = to;
    this.#held?.keepOnly(this.#listNeeded(to));
  }

  /** Stores the activations that are in memory, so that the pass can resume here. It must not overlap with `advance`. */
  async checkpoint(): Promise<void> {
    const { boundary } = this;
    if (boundary === 0) return;
    for (const key of this.#listStates(boundary)) {
      const state = this.#held?.get(key);
      if (state !== undefined && !this.#activations.has(key))
        await this.#activations.write(key, state);
    }
    // The pass may have been dropped meanwhile.
    if (this.boundary === boundary) await this.#record(boundary);
  }

  /** Deletes the activations; the pass would start again. */
  async drop(): Promise<void> {
    this.boundary = 0;
    this.#held?.clear();
    await this.#activations.drop();
  }

  async #record(boundary: number): Promise<void> {
    await this.#activations.writeJson(BOUNDARY, boundary);
    await this.#activations.keepOnly([BOUNDARY, ...this.#listNeeded(boundary)]);
  }

  /** The next window may be writing its own. */
  #listNeeded(boundary: number): string[] {
    const next = this.#windows
      .filter(({ from }) => from === boundary)
      .map((each) => this.layersOf(each).to);
    return [boundary, ...next].flatMap((each) => this.#listStates(each));
  }

  #listStates(boundary: number): string[] {
    return chunkNumbers(this.pass).map((chunk) => `${boundary}/${chunk}`);
  }

  #has(key: string): boolean {
    return this.#held?.has(key) || this.#activations.has(key);
  }

  async #read(key: string, into: Uint8Array): Promise<void> {
    const held = this.#held?.get(key);
    if (held === undefined) await this.#activations.read(key, into);
    else await this.#ports.kernels.copy(into, held);
  }

  async #write(key: string, state: Uint8Array): Promise<void> {
    if (this.#held === undefined) return await this.#activations.write(key, state);
    const copy = borrowBuffer(state.length);
    await this.#ports.kernels.copy(copy, state);
    this.#held.add(key, copy);
  }

  #passWindow(window: LayerWindow, { earlierWindow }: Homes): PassWindow | undefined {
    const { from, to } = this.layersOf(window);
    if (from === 0 && to === this.pass.model.layers.length) return undefined;
    return {
      from,
      to,
      awaitInput: async (chunk) => {
        const key = `${from}/${chunk}`;
        if (earlierWindow && !this.#has(key))
          await Promise.race([this.#arrivals.wait(key), earlierWindow]);
      },
      readInput: (chunk, into) => this.#read(`${from}/${chunk}`, into),
      writeOutput: async (chunk, state) => {
        const key = `${to}/${chunk}`;
        // The next window may be reading an earlier copy, which has the same bytes.
        if (!this.#has(key)) await this.#write(key, state);
        this.#arrivals.wake(key);
      },
      hasOutput: (chunk) => this.#has(`${to}/${chunk}`),
    };
  }
}

/** Each variant starts a new group. */
function chunkNumbers({ variants, calibration }: Measuring): number[] {
  return variants
    .flatMap(() => groupSizes(calibration.chunks.length))
    .flatMap((length, group) => Array.from({ length }, (_, at) => group * GROUP_CHUNKS + at));
}
