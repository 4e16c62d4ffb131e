/**
 * Gives work to one graphics card, and takes the card out of use when it fails.
 *
 *   first work ──▶ start, self-test, benchmark ──▶ in use ◀──▶ idle, without a process
 *                                                    └──▶ a fault: other devices go on
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { GraphicsCard } from '../../../proto/peer/peer-messages.ts';
import type { GpuFault, GpuWorkKind } from '../../ports/gpu.ts';
import type { Kernels, Log } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import { Card, type CardOptions, WrongHash, whyUnusable } from './card.ts';
import { type CardInfo, isCardFailure, type Speeds } from './card-process.ts';
import { readLoad } from './read-load.ts';
import { SpotChecks } from './spot-checks.ts';
import { timeRefining } from './time-refining.ts';

/** The resources that all cards of a machine share. */
export interface Host {
  readonly options: CardOptions;
  readonly cpu: Pick<Kernels, 'info' | 'quantize'>;
  readonly log: Log;
  /** Benchmarks take turns, since each also times the CPU. */
  readonly timing: Mutex;
  readonly isAllowed: (card: CardWorker) => boolean;
  readonly onFault: (card: CardWorker, fault: GpuFault) => Promise<void>;
}

// Longer than most gaps within a run, since a new process takes a second to start.
const IDLE_MS = 5000;
// After so long without work, a run has ended, and the next one may try the card again.
const FORGIVING_MS = 60_000;
// The driver reports the load of its last sampling period.
const SAMPLING_MS = 500;
const UNTIMED: Readonly<Record<GpuWorkKind, Speeds>> = {
  layers: { gpu: 2e13, cpu: 0 },
  weights: { gpu: 5e7, cpu: 0 },
};

export class CardWorker {
  readonly info: CardInfo;
  readonly checks: SpotChecks;
  readonly #host: Host;
  /** The card does one thing at a time. */
  readonly #turns = new Mutex();
  /** When it has last done each kind of work; infinite while it does. */
  readonly #workedMs: Record<GpuWorkKind, number> = { layers: -Infinity, weights: -Infinity };
  /** 0 for work at which the CPU is faster. */
  #speeds: Partial<Record<GpuWorkKind, number>> = {};
  #card: Card | undefined;
  #hasPassed = false;
  #busySeconds = 0;
  /** Set while the card gets no work. Unless that is lasting, it ends when the machine is idle. */
  #barred: { readonly why: string; readonly isLasting: boolean } | undefined;
  #idleTimer: NodeJS.Timeout | undefined;
  #forgivingTimer: NodeJS.Timeout | undefined;

  constructor(info: CardInfo, host: Host) {
    this.info = info;
    this.#host = host;
    this.checks = new SpotChecks(host.options.checkedShare);
  }

  get isBarred(): boolean {
    return this.#barred !== undefined;
  }

  /** Whether it has ever passed its self-test and its benchmark. */
  get hasPassed(): boolean {
    return this.#hasPassed;
  }

  /** Until it has done the work that it has been given. */
  get busySeconds(): number {
    return this.#busySeconds;
  }

  get description(): Omit<GraphicsCard, 'isOff'> {
    const { index, name, memoryBytes, isSupported } = this.info;
    const sinceMs = performance.now() - IDLE_MS;
    return {
      ...{ index, name, memoryBytes },
      multiplicationsPerSecond: this.speed('layers'),
      refinedBytesPerSecond: this.speed('weights'),
      runsLayers: this.#workedMs.layers > sinceMs,
      refines: this.#workedMs.weights > sinceMs,
      why: isSupported ? this.#barred?.why : whyUnusable.old,
    };
  }

  /** Multiplications or source bytes per second; 0 if it gets no such work, or has not been timed. */
  speed(kind: GpuWorkKind): number {
    return this.#mayWork ? (this.#speeds[kind] ?? 0) : 0;
  }

  /** Tests and times it for this kind of work, unless that is done. */
  async prepare(kind: GpuWorkKind): Promise<void> {
    this.#forgivingTimer?.refresh();
    if (this.#speeds[kind] === undefined) await this.#take((card) => this.#time(card, kind));
  }

  /** Counts the work towards `busySeconds` until it ends. */
  async reserve<Result>(
    kind: GpuWorkKind,
    amount: number,
    work: () => Promise<Result>,
  ): Promise<Result> {
    const seconds = amount / (this.#speeds[kind] || Infinity);
    this.#busySeconds += seconds;
    try {
      return await work();
    } finally {
      this.#busySeconds = Math.max(0, this.#busySeconds - seconds);
    }
  }

  /**
   * Runs `work` when it is the card's turn.
   * @returns undefined if the card is not in use, or has failed; the caller then uses the CPU
   */
  use<Result>(
    kind: GpuWorkKind,
    work: (card: Card) => Promise<Result>,
  ): Promise<Result | undefined> {
    return this.#take(async (card) => {
      this.#workedMs[kind] = Infinity;
      try {
        return await work(card);
      } finally {
        this.#workedMs[kind] = performance.now();
      }
    });
  }

  /** Resolves when every listener has dealt with it. No other call of the card returns before that. */
  reportMismatch(what: string): Promise<void> {
    const why = `it has computed wrong ${what}`;
    this.#barred = { why, isLasting: true };
    return this.#turns.run(() => this.#fail('mismatch', why));
  }

  /** Lets it try again after a fault, with new tests. */
  reset(): void {
    this.#barred = undefined;
    this.#speeds = {};
    void this.#turns.run(async () => this.close());
  }

  release(): void {
    void this.#turns.run(async () => this.#card?.close());
  }

  /** At once. */
  close(): void {
    this.#card?.close();
    this.#card = undefined;
    this.#speeds = {};
  }

  /** Not every system reports load by process, so this reads the total load while quantd leaves the card idle. */
  othersShare(): Promise<number> {
    return this.#turns.run(async () => {
      await sleep(SAMPLING_MS);
      return readLoad(this.info.busId);
    });
  }

  get #mayWork(): boolean {
    return !this.isBarred && this.#host.isAllowed(this);
  }

  async #take<Result>(work: (card: Card) => Promise<Result>): Promise<Result | undefined> {
    if (!this.#mayWork) return undefined;
    return await this.#turns.run(async () => {
      clearTimeout(this.#idleTimer);
      try {
        const card = await this.#approve();
        return card && (await work(card));
      } catch (error) {
        // A format is tested late, and a card that fails then may have miscomputed before.
        const kind = this.#hasPassed ? 'mismatch' : 'self-test';
        if (error instanceof WrongHash) await this.#fail(kind, error.message);
        else if (isCardFailure(error)) await this.#fail(error.kind, error.message);
        else throw error;
        return undefined;
      } finally {
        const { idleMs = IDLE_MS } = this.#host.options;
        this.#idleTimer = setTimeout(() => this.release(), idleMs).unref();
      }
    });
  }

  async #approve(): Promise<Card | undefined> {
    if (!this.#mayWork) return undefined;
    const { options, log } = this.#host;
    const { index, name, isSupported } = this.info;
    const card = this.#card ?? new Card(options, index);
    this.#card = card;
    if (this.#speeds.layers) return card;
    if (!isSupported || !card.hasKernels) {
      await this.#fail('unusable', isSupported ? whyUnusable.noKernels : whyUnusable.old);
      return undefined;
    }
    await card.testLayers();
    if ((await this.#time(card, 'layers')) === 0) {
      log.write('info', `${name} is not used, since it is slower than the CPU`);
      this.#bar({ why: 'it is slower than the CPU', isLasting: false });
      return undefined;
    }
    log.write('info', `${name} has passed its self-test`);
    this.#hasPassed = true;
    return card;
  }

  #time(card: Card, kind: GpuWorkKind): Promise<number> {
    const { options, cpu, timing } = this.#host;
    const benchmark = async (): Promise<Speeds> =>
      kind === 'layers' ? card.time() : timeRefining(await card.open(), cpu);
    return timing.run(async () => {
      if (this.#speeds[kind] === undefined) {
        const speeds = options.skipsBenchmark ? UNTIMED[kind] : await benchmark();
        this.#speeds[kind] = speeds.gpu > speeds.cpu ? Math.ceil(speeds.gpu) : 0;
      }
      return this.#speeds[kind];
    });
  }

  async #fail(kind: GpuFault['kind'], why: string): Promise<void> {
    // A daemon that stops takes its card away in the middle of a call.
    if (this.#card === undefined && kind !== 'mismatch') return;
    this.#bar({ why, isLasting: kind === 'mismatch' || kind === 'self-test' });
    await this.#host.onFault(this, { kind, why });
  }

  #bar(barred: { readonly why: string; readonly isLasting: boolean }): void {
    this.close();
    if (!this.#barred?.isLasting) this.#barred = barred;
    clearTimeout(this.#forgivingTimer);
    this.#forgivingTimer = setTimeout(() => {
      if (!this.#barred?.isLasting) this.#barred = undefined;
    }, FORGIVING_MS).unref();
  }
}
