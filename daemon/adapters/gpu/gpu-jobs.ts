/**
 * Makes the refined blocks of jobs on the graphics cards, and repeats a sample of them on the CPU meanwhile.
 *
 *   job ──▶ the card that would end it soonest ──▶ one batch with the jobs that arrive together ──▶ digests
 *
 * The CPU makes the plain types of the same jobs, and any job that the card declines.
 */

import type { Kernels, QuantizeJob, QuantizeResult } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import type { CardWorker } from './card-worker.ts';
import { divideWork } from './divide-work.ts';
import type { MachineGpu } from './machine-gpu.ts';

// One job cannot fill a card. The tasks of a layer read their rows a few milliseconds apart.
const QUIET_MS = 25;

type Cpu = Required<Pick<Kernels, 'quantize' | 'sha256' | 'sumExtent'>>;
type Target = QuantizeJob['targets'][number];

interface Waiting {
  readonly job: QuantizeJob;
  readonly isMade: Deferred<boolean>;
}

export class GpuJobs {
  readonly #cpu: Cpu;
  readonly #gpu: MachineGpu;
  readonly #batches = new Map<CardWorker, Batches>();

  constructor(cpu: Cpu, gpu: MachineGpu) {
    this.#cpu = cpu;
    this.#gpu = gpu;
  }

  async quantize(job: QuantizeJob): Promise<QuantizeResult> {
    const refined = job.targets.filter(({ isRefined }) => isRefined);
    if (!job.mayUseGpu || !this.#gpu.isEnabled || refined.length === 0)
      return await this.#cpu.quantize(job);
    const cards = await this.#gpu.takers('weights');
    const bytes = 2 * job.rows * job.columns * refined.length;
    const takers = cards.map((card) => ({
      busySeconds: card.busySeconds,
      pieceSeconds: bytes / card.speed('weights'),
    }));
    const card = cards[divideWork(1, takers).indexOf(1)];
    if (card === undefined) {
      this.#gpu.count('weights', 'cpu', bytes / 2);
      return await this.#cpu.quantize(job);
    }
    const plain = job.targets.filter(({ isRefined }) => !isRefined);
    const running = [
      card.reserve('weights', bytes, () => this.#refine(card, { ...job, targets: refined })),
      plain.length > 0 && this.#cpu.quantize({ ...job, targets: plain }),
    ] as const;
    // The buffers are in use until both have ended.
    await Promise.allSettled(running);
    const [isRefined, rest] = await Promise.all(running);
    // A failure names the first bad row of any target, which only the whole job can tell.
    if (!isRefined || (rest && !rest.ok)) return await this.#cpu.quantize(job);
    const ofEach = (
      known: readonly Uint8Array[] | undefined,
      digest: (blocks: Uint8Array) => Promise<Uint8Array>,
    ) => Promise.all(job.targets.map((one) => known?.[plain.indexOf(one)] ?? digest(one.into)));
    const [digests, sums] = await Promise.all([
      ofEach(rest ? rest.digests : undefined, this.#cpu.sha256),
      ofEach(rest ? rest.sums : undefined, this.#cpu.sumExtent),
    ]);
    return { ok: true, digests, sums };
  }

  /** @returns whether the blocks are there */
  async #refine(card: CardWorker, job: QuantizeJob): Promise<boolean> {
    const { checks } = card;
    const batches = this.#batches.getOrInsertComputed(card, () => new Batches(card));
    const weights = job.rows * job.columns;
    const kindOf = ({ type }: Target): string => `${type} ${job.headGram !== undefined}`;
    const sample = job.targets.filter((target) => checks.due(kindOf(target), weights) > 0);
    // Now, or all jobs of the batch would find the check due.
    for (const target of sample) checks.noteChecked(kindOf(target), weights);
    const copies = sample.map((target) => ({
      ...target,
      into: new Uint8Array(target.into.length),
    }));
    const running = [
      batches.join(job),
      sample.length > 0 && this.#cpu.quantize({ ...job, targets: copies }),
    ] as const;
    await Promise.allSettled(running);
    const [isMade, repeated] = await Promise.all(running);
    this.#gpu.count('weights', isMade ? 'gpu' : 'cpu', weights * job.targets.length);
    if (!isMade && repeated) checks.reset();
    if (!isMade || !repeated) return isMade;
    this.#gpu.count('weights', 'checked', weights * sample.length);
    const isSame = (copy: Target, at: number): boolean =>
      Buffer.compare(copy.into, sample[at]?.into ?? new Uint8Array(0)) === 0;
    if (repeated.ok && copies.every(isSame)) return true;
    await card.reportMismatch('blocks');
    return false;
  }
}

/** Gathers the jobs of one card. */
class Batches {
  readonly #card: CardWorker;
  #waiting: Waiting[] = [];
  #quiet: NodeJS.Timeout | undefined;
  #isBatchDue = false;

  constructor(card: CardWorker) {
    this.#card = card;
  }

  /** @returns whether the blocks are there */
  join(job: QuantizeJob): Promise<boolean> {
    const isMade = new Deferred<boolean>();
    this.#waiting.push({ job, isMade });
    clearTimeout(this.#quiet);
    this.#quiet = setTimeout(() => void this.#runBatch(), QUIET_MS);
    return isMade.promise;
  }

  /** A batch takes all jobs that have come when it is the card's turn. */
  async #runBatch(): Promise<void> {
    if (this.#isBatchDue || this.#waiting.length === 0) return;
    this.#isBatchDue = true;
    let batch: Waiting[] | undefined;
    const take = (): Waiting[] => {
      if (batch === undefined) {
        [batch, this.#waiting] = [this.#waiting, []];
        this.#isBatchDue = false;
      }
      return batch;
    };
    try {
      const areMade = await this.#card.use('weights', async (card) => {
        const jobs = take().map(({ job }) => job);
        await card.testTypes(jobs.flatMap(({ targets }) => targets.map(({ type }) => type)));
        return (await card.open()).refine(jobs);
      });
      for (const [at, { isMade }] of take().entries()) isMade.resolve(areMade?.[at] === true);
    } catch (error) {
      for (const { isMade } of take()) isMade.reject(error);
    }
  }
}
