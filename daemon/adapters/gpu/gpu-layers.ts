/**
 * Runs the layers of a pass on the graphics card, and repeats a sample of their chunks on the CPU meanwhile.
 *
 * The card takes a whole micro-batch, so that it uploads the weights once and keeps the sums. Where it declines or
 * fails, the CPU takes that micro-batch in slices.
 */

import type { ForwardKernels, Layer, LayerJob, LayerResult } from '../../ports/index.ts';
import type { AddonLayer, ForwardAddon } from '../native/forward.ts';
import { cancellable } from '../native/kernels.ts';
import type { MachineGpu } from './machine-gpu.ts';

// With fewer tokens, the CPU would mostly round weights.
const CHECKED_TOKENS_MIN = 256;

export function withGpuLayers(cpu: ForwardAddon, gpu: MachineGpu): ForwardKernels {
  return {
    ...cpu,
    runsOnGpu: async (layers) =>
      gpu.isEnabled &&
      layers.every((layer) => cpu.planOnGpu(layer, ANY_CARD) !== undefined) &&
      (await gpu.use(async () => true)) === true,
    prepareLayer: async (layer, ...rest) => {
      const prepared = await cpu.prepareLayer(layer, ...rest);
      const onGpu = new GpuLayer(layer, prepared, gpu);
      return { ...prepared, run: (job, signal) => onGpu.run(job, signal) };
    },
  };
}

const ANY_CARD = { chunks: 1, positions: 1, budgetBytes: Number.MAX_SAFE_INTEGER };

/** Some consecutive chunks of a micro-batch. */
interface Range {
  readonly first: number;
  readonly count: number;
}

class GpuLayer {
  readonly #layer: Layer;
  readonly #cpu: AddonLayer;
  readonly #gpu: MachineGpu;

  constructor(layer: Layer, cpu: AddonLayer, gpu: MachineGpu) {
    this.#layer = layer;
    this.#cpu = cpu;
    this.#gpu = gpu;
  }

  async run(job: LayerJob, signal: AbortSignal | undefined): Promise<LayerResult> {
    const { chunks, positions, sums } = job;
    const due = this.#gpu.isEnabled ? this.#gpu.checks.due(this.#kindOf(job), tokensOf(job)) : 0;
    if (due === 0) return await this.#runPart(job, undefined, signal);
    const count = Math.min(chunks, Math.ceil(Math.max(due, CHECKED_TOKENS_MIN) / positions));
    if (sums === undefined || count === chunks) {
      const first = Math.floor(Math.random() * (chunks - count + 1));
      return await this.#runPart(job, { first, count }, signal);
    }
    // Sums can be compared only for a whole call, so the first or the last chunks get a call of their own.
    const cut = Math.random() < 0.5 ? count : chunks - count;
    const parts = [
      { first: 0, count: cut },
      { first: cut, count: chunks - cut },
    ];
    const checked = cut === count ? parts[0] : parts[1];
    return await inParts(job, parts, (part, range) =>
      this.#runPart(part, range === checked ? { first: 0, count } : undefined, signal),
    );
  }

  /** Work that takes the same kernels. */
  #kindOf({ sums, rounded = [] }: LayerJob): string {
    const { precision, operations } = this.#layer;
    const kinds = new Set(operations.map(({ kind }) => kind));
    return [precision, sums !== undefined, rounded.length > 0, ...kinds].join();
  }

  async #runPart(
    job: LayerJob,
    checked: Range | undefined,
    signal: AbortSignal | undefined,
  ): Promise<LayerResult> {
    const sample = checked && sliceOf(job, checked);
    const copy = sample && copyOf(sample);
    const running = [this.#runOnGpu(job, signal), copy && this.#runOnCpu(copy, signal)] as const;
    // The buffers are in use until both have ended.
    await Promise.allSettled(running);
    const [hasRun, repeated] = await Promise.all(running);
    this.#gpu.count('layers', hasRun ? 'gpu' : 'cpu', tokensOf(job));
    if (!hasRun) return await this.#runOnCpu(job, signal);
    if (!(checked && sample && copy && repeated)) return { bad: [] };
    this.#gpu.checks.noteChecked(this.#kindOf(job), tokensOf(copy));
    this.#gpu.count('layers', 'checked', tokensOf(copy));
    const wrong = repeated.bad.length > 0 ? 'activations' : this.#findDifference(sample, copy);
    if (wrong === undefined) return { bad: [] };
    await this.#gpu.reportMismatch(wrong);
    for (const [register, numbers] of copy.state) sample.state.get(register)?.set(numbers);
    if (copy.sums) sample.sums?.set(copy.sums);
    return { bad: repeated.bad.map((chunk) => checked.first + chunk) };
  }

  #findDifference(made: LayerJob, repeated: LayerJob): string | undefined {
    const differs = ({ register }: Layer['leaves'][number]): boolean =>
      !areEqual(made.state.get(register), repeated.state.get(register));
    if (this.#layer.leaves.some(differs)) return 'activations';
    return areEqual(made.sums, repeated.sums) ? undefined : 'sums';
  }

  async #runOnGpu(job: LayerJob, signal: AbortSignal | undefined): Promise<boolean> {
    const hasRun = await this.#gpu.use(async (card) => {
      const native = await card.open();
      return cancellable(native, signal, () => native.run(...this.#cpu.describe(job)));
    });
    signal?.throwIfAborted();
    return hasRun === true;
  }

  /** In slices that the scratch memory allows. */
  #runOnCpu(job: LayerJob, signal: AbortSignal | undefined): Promise<LayerResult> {
    const { chunks, positions, scratch } = job;
    let most = chunks;
    while (most > 1 && this.#cpu.scratchBytes(most, positions) > scratch.length) most--;
    const slices = Array.from({ length: Math.ceil(chunks / most) }, (_, at) => ({
      first: at * most,
      count: Math.min(most, chunks - at * most),
    }));
    return inParts(job, slices, (slice) => this.#cpu.run(slice, signal));
  }
}

const tokensOf = ({ chunks, positions }: LayerJob): number => chunks * positions;

/** Ends with the first part that has bad chunks. */
async function inParts(
  job: LayerJob,
  ranges: readonly Range[],
  run: (part: LayerJob, range: Range) => Promise<LayerResult>,
): Promise<LayerResult> {
  for (const range of ranges) {
    const { bad } = await run(sliceOf(job, range), range);
    if (bad.length > 0) return { bad: bad.map((chunk) => range.first + chunk) };
  }
  return { bad: [] };
}

function sliceOf(job: LayerJob, { first, count }: Range): LayerJob {
  const state = [...job.state].map(([register, numbers]) => {
    const length = numbers.length / job.chunks;
    return [register, numbers.subarray(first * length, (first + count) * length)] as const;
  });
  const areSumsEmpty = job.areSumsEmpty === true && first === 0;
  return { ...job, chunks: count, state: new Map(state), areSumsEmpty };
}

function copyOf(job: LayerJob): LayerJob {
  const state = new Map([...job.state].map(([register, numbers]) => [register, numbers.slice()]));
  if (job.sums === undefined) return { ...job, state };
  const sums = job.areSumsEmpty ? new Uint8Array(job.sums.length) : new Uint8Array(job.sums);
  return { ...job, state, sums };
}

function areEqual(one: ArrayBufferView | undefined, other: ArrayBufferView | undefined): boolean {
  if (one === undefined || other === undefined) return one === other;
  const bytesOf = ({ buffer, byteOffset, byteLength }: ArrayBufferView): Buffer =>
    Buffer.from(buffer, byteOffset, byteLength);
  return bytesOf(one).equals(bytesOf(other));
}
