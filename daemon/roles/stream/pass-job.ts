/**
 * Runs a pass layer by layer on this machine: all chunks go through one step before any goes through the next.
 *
 *   activations of every chunk, on the disk ──▶ the layers of a step ──▶ the next activations, and their sums
 *
 * Each group meets the same kernels as in an ordinary pass, so the sums have the same bytes.
 */

import { GROUP_CHUNKS, groupSizes } from '../../core/calibration/chunks.ts';
import type { StreamStep } from '../../core/plan/stream-steps.ts';
import { resultLayers } from '../../core/score/passes.ts';
import type { ForwardKernels } from '../../ports/index.ts';
import { type OwnPass, openOwnWeights } from '../measure/own-stage.ts';
import { chunkOf, type MeasurePorts, type Measuring } from '../measure/prepare-measure.ts';
import { StageWeights } from '../measure/stage.ts';
import { gather, scatter } from '../measure/stage-io.ts';
import { type StageIo, StageRunner } from '../measure/stage-runner.ts';
import { CheckedFiles } from './checked-files.ts';
import type { StreamJob } from './source-stream.ts';

export interface StreamedPass extends OwnPass, Pick<Measuring, 'id'>, Pick<StageIo, 'pagedSums'> {
  /** The numbers of chunks that do not take part. */
  readonly leftOut?: readonly number[];
  readonly waveChunks?: number | undefined;
  /** Gets the sums of a layer for one group after the other. */
  readonly keepSums: (layer: number, group: number, sums: Uint8Array) => Promise<void>;
  /** Thrown for chunks whose numbers are not finite. */
  readonly badChunks: (chunks: readonly number[]) => Error;
}

const BOUNDARY = 'boundary';

export class PassJob implements StreamJob {
  readonly #of: StreamedPass;
  readonly #files: CheckedFiles;
  readonly #ports: MeasurePorts;
  readonly #drain: AbortSignal;
  /** All chunks have passed the layers before it. */
  boundary = 0;

  private constructor(
    of: StreamedPass,
    files: CheckedFiles,
    ports: MeasurePorts,
    drain: AbortSignal,
  ) {
    this.#of = of;
    this.#files = files;
    this.#ports = ports;
    this.#drain = drain;
  }

  /** Resumes where an earlier process has stopped. */
  static async open(of: StreamedPass, ports: MeasurePorts, drain: AbortSignal): Promise<PassJob> {
    const files = await CheckedFiles.open(['activations', of.id, ...(of.leftOut ?? [])], ports);
    const job = new PassJob(of, files, ports, drain);
    job.boundary = await files.readJson(BOUNDARY, 0);
    return job;
  }

  needs({ from, to }: StreamStep): boolean {
    return from < to && from >= this.boundary && from < this.#of.model.layers.length;
  }

  async run(step: StreamStep): Promise<void> {
    await this.compute(step);
    await this.advance(step);
  }

  async compute(step: StreamStep): Promise<void> {
    const { model, variants, waveChunks = 0 } = this.#of;
    const { from, to } = this.#layersOf(step);
    const collect = new Set(resultLayers(model).filter((layer) => from <= layer && layer < to));
    const { memoryBytes } = this.#ports.offer;
    const runner = new StageRunner({ ...this.#ports, model, memoryBytes, sourceBytes: () => 0 });
    const own = openOwnWeights(this.#of, this.#ports);
    const kernels: ForwardKernels = this.#ports.openForward();
    let weights: StageWeights | undefined;
    try {
      for (const [group, chunks] of this.#groups.entries()) {
        if (chunks.length === 0) continue;
        const { variant } = chunkOf(this.#of, group * GROUP_CHUNKS);
        if (weights?.variant.index !== variant) {
          weights?.close();
          weights = new StageWeights(own.variantOf(variant), kernels);
        }
        const task = { from, to, chunks, collect, waveChunks, layer: weights.layer };
        const { bad } = await runner.run(task, this.#ioOf(group, own.front), this.#drain);
        if (bad.length > 0) throw this.#of.badChunks(bad);
      }
    } finally {
      for (const each of [weights, own, kernels]) each?.close();
    }
    for (const variant of variants) await variant.release?.();
  }

  /** Records that the step is done, and deletes the activations before it. */
  async advance(step: StreamStep): Promise<void> {
    const { to } = this.#layersOf(step);
    await this.#files.writeJson(BOUNDARY, to);
    this.boundary = to;
    const states = this.#groups.flat().map((chunk) => `${to}/${chunk}`);
    await this.#files.keepOnly([BOUNDARY, ...states]);
  }

  /** Deletes all that it has stored; it would start again. */
  async drop(): Promise<void> {
    this.boundary = 0;
    await this.#files.drop();
  }

  #layersOf({ from, to }: StreamStep): { from: number; to: number } {
    return { from, to: Math.min(to, this.#of.model.layers.length) };
  }

  /** The numbers of the chunks of each group. */
  get #groups(): number[][] {
    const { variants, calibration, leftOut = [] } = this.#of;
    return variants
      .flatMap(() => groupSizes(calibration.chunks.length))
      .map((length, group) => Array.from({ length }, (_, at) => group * GROUP_CHUNKS + at))
      .map((chunks) => chunks.filter((chunk) => !leftOut.includes(chunk)));
  }

  #ioOf(group: number, front: ReturnType<typeof openOwnWeights>['front']): StageIo {
    const files = this.#files;
    return {
      readState: async (boundary, chunk, into) => {
        const isFirst = boundary === 0;
        scatter(
          isFirst ? gather(await front.state(chunk)) : await files.read(`${boundary}/${chunk}`),
          into,
        );
      },
      readInputs: async (layer, chunk, into) =>
        scatter(gather(await front.inputs(layer, chunk)), into),
      keepState: (boundary, chunk, from) => files.write(`${boundary}/${chunk}`, gather(from)),
      pagedSums: this.#of.pagedSums,
      keepSums: (layer, sums) => this.#of.keepSums(layer, group, sums),
      reached: async () => undefined,
      passed: () => undefined,
    };
  }
}
