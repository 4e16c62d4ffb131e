/**
 * Runs the layers of a pass on the graphics cards, and repeats a sample of their chunks on the CPU meanwhile.
 *
 * A card takes its whole share of a micro-batch, so that it uploads the weights once and keeps the sums. Where it
 * declines or fails, the CPU takes that share in slices.
 */

import type { FindCardShare } from '../../ports/gpu.ts';
import type { ForwardKernels, Layer, LayerJob, LayerResult } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import type { AddonLayer, ForwardAddon } from '../native/forward.ts';
import { cancellable } from '../native/kernels.ts';
import type { CardWorker } from './card-worker.ts';
import { divideWork } from './divide-work.ts';
import type { MachineGpu } from './machine-gpu.ts';

// With fewer tokens, the CPU would mostly round weights.
const CHECKED_TOKENS_MIN = 256;
const ANY_CARD = { chunks: 1, positions: 1, budgetBytes: Number.MAX_SAFE_INTEGER };

/** Adds sums that have no Gram matrices. */
export type AddSums = (
  statistics: Layer['statistics'],
  into: Uint8Array,
  added: Uint8Array,
) => void;

function suitsCards(cpu: ForwardAddon, layer: Layer): boolean {
  return cpu.planOnGpu(layer, ANY_CARD) !== undefined;
}

export function openCardShares(openCpu: () => ForwardAddon): FindCardShare {
  const known = new WeakMap<readonly Layer[], number>();
  const workOf = (layers: readonly Layer[]): number =>
    layers.reduce((sum, { multiplications }) => sum + multiplications, 0);
  return (layers) =>
    known.getOrInsertComputed(layers, () => {
      const cpu = openCpu();
      try {
        return (
          workOf(layers.filter((layer) => suitsCards(cpu, layer))) / Math.max(1, workOf(layers))
        );
      } finally {
        cpu.close();
      }
    });
}

export function withGpuLayers(
  cpu: ForwardAddon,
  gpu: MachineGpu,
  addSums: AddSums,
): ForwardKernels {
  return {
    ...cpu,
    runsOnGpu: async (layers) =>
      gpu.isEnabled &&
      layers.every((layer) => suitsCards(cpu, layer)) &&
      (await gpu.takers('layers')).length > 0,
    prepareLayer: async (layer, ...rest) => {
      const prepared = await cpu.prepareLayer(layer, ...rest);
      const onGpu = new GpuLayer({ layer, cpu: prepared, gpu, addSums });
      return { ...prepared, run: (job, signal) => onGpu.run(job, signal) };
    },
  };
}

/** Some consecutive chunks of a micro-batch. */
interface Range {
  readonly first: number;
  readonly count: number;
}

interface LayerParts {
  readonly layer: Layer;
  readonly cpu: AddonLayer;
  readonly gpu: MachineGpu;
  readonly addSums: AddSums;
}

class GpuLayer {
  readonly #layer: Layer;
  readonly #cpu: AddonLayer;
  readonly #gpu: MachineGpu;
  readonly #addSums: AddSums;
  /** The shares of a micro-batch have one scratch memory. */
  readonly #scratch = new Mutex();

  constructor({ layer, cpu, gpu, addSums }: LayerParts) {
    this.#layer = layer;
    this.#cpu = cpu;
    this.#gpu = gpu;
    this.#addSums = addSums;
  }

  async run(job: LayerJob, signal: AbortSignal | undefined): Promise<LayerResult> {
    const cards = job.isCpuOnly ? [] : await this.#gpu.takers('layers');
    if (cards.length === 0) return await this.#runOnCpu(job, signal);
    const shares = this.#divide(job, cards);
    const running = shares.map(({ card, part }) =>
      card.reserve('layers', this.#workOf(part), () => this.#runShare(card, part, signal)),
    );
    // The buffers are in use until all have ended.
    await Promise.allSettled(running);
    const results = await Promise.all(running);
    const bad = shares.flatMap(({ first }, at) => results[at]?.bad.map((one) => first + one) ?? []);
    for (const { part } of bad.length === 0 ? shares.slice(1) : [])
      if (job.sums && part.sums) this.#addSums(this.#layer.statistics, job.sums, part.sums);
    return { bad };
  }

  /** Each share but the first has sums of its own. */
  #divide(job: LayerJob, cards: readonly CardWorker[]) {
    // A Gram matrix depends on the order in which its chunks are added.
    const isWhole = job.sums !== undefined && this.#layer.statistics.some(({ moments }) => moments);
    const pieces = isWhole ? 1 : job.chunks;
    const takers = cards.map((card) => ({
      busySeconds: card.busySeconds,
      pieceSeconds: this.#workOf(job) / pieces / card.speed('layers'),
    }));
    const counts = divideWork(pieces, takers);
    let next = 0;
    return cards.flatMap((card, at) => {
      const range = { first: next, count: ((counts[at] ?? 0) * job.chunks) / pieces };
      next += range.count;
      if (range.count === 0) return [];
      const sums = range.first > 0 && job.sums && new Uint8Array(job.sums.length);
      const part = { ...sliceOf(job, range), ...(sums && { sums, areSumsEmpty: true }) };
      return { card, first: range.first, part };
    });
  }

  #workOf(job: LayerJob): number {
    return tokensOf(job) * this.#layer.multiplications;
  }

  async #runShare(
    card: CardWorker,
    job: LayerJob,
    signal: AbortSignal | undefined,
  ): Promise<LayerResult> {
    const { chunks, positions, sums } = job;
    const due = card.checks.due(this.#kindOf(job), tokensOf(job));
    if (due === 0) return await this.#runPart(card, job, undefined, signal);
    const count = Math.min(chunks, Math.ceil(Math.max(due, CHECKED_TOKENS_MIN) / positions));
    if (sums === undefined || count === chunks) {
      const first = Math.floor(Math.random() * (chunks - count + 1));
      return await this.#runPart(card, job, { first, count }, signal);
    }
    // Sums can be compared only for a whole call, so the first or the last chunks get a call of their own.
    const cut = Math.random() < 0.5 ? count : chunks - count;
    const parts = [
      { first: 0, count: cut },
      { first: cut, count: chunks - cut },
    ];
    const checked = cut === count ? parts[0] : parts[1];
    return await inParts(job, parts, (part, range) =>
      this.#runPart(card, part, range === checked ? { first: 0, count } : undefined, signal),
    );
  }

  /** Work that takes the same kernels. */
  #kindOf({ sums, rounded = [] }: LayerJob): string {
    const { precision, operations } = this.#layer;
    const kinds = new Set(operations.map(({ kind }) => kind));
    return [precision, sums !== undefined, rounded.length > 0, ...kinds].join();
  }

  async #runPart(
    card: CardWorker,
    job: LayerJob,
    checked: Range | undefined,
    signal: AbortSignal | undefined,
  ): Promise<LayerResult> {
    const sample = checked && sliceOf(job, checked);
    const copy = sample && copyOf(sample);
    const running = [
      this.#runOnGpu(card, job, signal),
      copy && this.#runOnCpu(copy, signal),
    ] as const;
    // The buffers are in use until both have ended.
    await Promise.allSettled(running);
    const [hasRun, repeated] = await Promise.all(running);
    this.#gpu.count('layers', hasRun ? 'gpu' : 'cpu', tokensOf(job));
    if (!hasRun) return await this.#runOnCpu(job, signal);
    if (!(checked && sample && copy && repeated)) return { bad: [] };
    card.checks.noteChecked(this.#kindOf(job), tokensOf(copy));
    this.#gpu.count('layers', 'checked', tokensOf(copy));
    const wrong = repeated.bad.length > 0 ? 'activations' : this.#findDifference(sample, copy);
    if (wrong === undefined) return { bad: [] };
    await card.reportMismatch(wrong);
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

  async #runOnGpu(
    worker: CardWorker,
    job: LayerJob,
    signal: AbortSignal | undefined,
  ): Promise<boolean> {
    const hasRun = await worker.use('layers', async (card) => {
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
    return this.#scratch.run(() => inParts(job, slices, (slice) => this.#cpu.run(slice, signal)));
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
