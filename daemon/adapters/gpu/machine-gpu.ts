/**
 * Decides whether work goes to the graphics card, and takes the card out of use when it fails.
 *
 *   first work ──▶ start, self-test, benchmark ──▶ in use ◀──▶ idle, without a process
 *                                                    └──▶ a fault: the CPU goes on
 */

import { execFile } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { GpuShare, GpuWork } from '../../../proto/events/gpu-work.ts';
import type { Gpu, GpuChoice, GpuFault } from '../../ports/gpu.ts';
import type { Log } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import { Card, type CardOptions, hasDriver, WrongHash } from './card.ts';
import { isCardFailure } from './card-process.ts';
import { SpotChecks } from './spot-checks.ts';

// Longer than most gaps within a run, since a new process takes a second to start.
const IDLE_MS = 5000;
// After so long without work, a run has ended, and the next one may try the card again.
const FORGIVING_MS = 60_000;
// The driver reports the load of its last sampling period.
const SAMPLING_MS = 500;
const QUERY_MS_MAX = 5000;

type Listener = (fault: GpuFault) => void | Promise<void>;
type Kind = 'layers' | 'weights';

const NO_WORK: GpuShare = { gpu: 0, cpu: 0, checked: 0 };

export class MachineGpu implements Gpu {
  readonly checks: SpotChecks;
  readonly #options: CardOptions;
  readonly #log: Log;
  readonly #hasDriver: boolean;
  /** The card does one thing at a time. */
  readonly #turns = new Mutex();
  readonly #listeners = new Set<Listener>();
  readonly #shares: Record<Kind, GpuShare> = { layers: NO_WORK, weights: NO_WORK };
  #choice: GpuChoice = 'off';
  #card: Card | undefined;
  /** The card that has passed its tests last. */
  #approved: { readonly card: Card; readonly name: string } | undefined;
  /** Set while the card gets no work: `for now` ends when the machine is idle. */
  #barred: 'for now' | 'for good' | undefined;
  #suspensions = 0;
  #idleTimer: NodeJS.Timeout | undefined;
  #forgivingTimer: NodeJS.Timeout | undefined;

  constructor(options: CardOptions, log: Log) {
    this.#options = options;
    this.#log = log;
    this.#hasDriver = hasDriver(options);
    this.checks = new SpotChecks(options.checkedShare);
  }

  get isEnabled(): boolean {
    const isWanted = this.#choice !== 'off' && this.#suspensions === 0;
    return this.#hasDriver && isWanted && this.#barred === undefined;
  }

  get work(): GpuWork | undefined {
    return this.#approved && { name: this.#approved.name, ...this.#shares };
  }

  choose(choice: GpuChoice): void {
    this.#choice = choice;
    this.#barred = undefined;
    void this.#turns.run(async () => this.#dropCard());
  }

  beginRun(): void {
    this.checks.reset();
  }

  suspend(): () => void {
    this.#suspensions++;
    let isOver = false;
    return () => {
      if (!isOver) this.#suspensions--;
      isOver = true;
    };
  }

  onFault(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  release(): void {
    void this.#turns.run(async () => this.#card?.close());
  }

  /** At once, for a daemon that stops. */
  close(): void {
    this.#choice = 'off';
    this.#dropCard();
  }

  /** No driver tells the load of each program on every system, so this reads that of all while ours waits. */
  othersShare(): Promise<number> {
    return this.#turns.run(async () => {
      await sleep(SAMPLING_MS);
      const index = typeof this.#choice === 'number' ? this.#choice : undefined;
      return readLoad(this.#card?.info?.busId ?? index);
    });
  }

  /**
   * Runs `work` when it is the card's turn.
   * @returns undefined if the card is not in use, or has failed; the caller then uses the CPU
   */
  async use<Result>(work: (card: Card) => Promise<Result>): Promise<Result | undefined> {
    this.#forgivingTimer?.refresh();
    if (!this.isEnabled) return undefined;
    return await this.#turns.run(async () => {
      clearTimeout(this.#idleTimer);
      try {
        const card = await this.#approve();
        return card && (await work(card));
      } catch (error) {
        // A format is tested late, and a card that fails then may have miscomputed before.
        const kind = this.#approved === undefined ? 'self-test' : 'mismatch';
        if (error instanceof WrongHash) await this.#fail(kind, error.message);
        else if (isCardFailure(error)) await this.#fail(error.kind, error.message);
        else throw error;
        return undefined;
      } finally {
        const { idleMs = IDLE_MS } = this.#options;
        this.#idleTimer = setTimeout(() => this.release(), idleMs).unref();
      }
    });
  }

  count(kind: Kind, where: keyof GpuShare, amount: number): void {
    if (where === 'cpu' && !this.isEnabled) return;
    const share = this.#shares[kind];
    this.#shares[kind] = { ...share, [where]: share[where] + amount };
  }

  /** Resolves when every listener has dealt with it. No other call of the card returns before that. */
  reportMismatch(what: string): Promise<void> {
    this.#barred = 'for good';
    return this.#turns.run(() => this.#fail('mismatch', `it has computed wrong ${what}`));
  }

  async #approve(): Promise<Card | undefined> {
    if (!this.isEnabled) return undefined;
    const index = typeof this.#choice === 'number' ? this.#choice : undefined;
    this.#card ??= new Card(this.#options, index);
    const card = this.#card;
    if (this.#approved?.card === card) return card;
    if (!card.hasKernels) {
      await this.#fail('unusable', 'quantd was built without its kernels: run quantd doctor');
      return undefined;
    }
    await card.testLayers();
    const name = card.info?.name ?? '';
    const speeds = this.#options.skipsBenchmark ? undefined : await card.time();
    if (speeds !== undefined && speeds.gpu <= speeds.cpu) {
      this.#log.write('info', `${name} is not used, since it is slower than the CPU`);
      this.#bar('for now');
      return undefined;
    }
    this.#log.write('info', `${name} has passed its self-test`);
    this.#approved = { card, name };
    return card;
  }

  async #fail(kind: GpuFault['kind'], clause: string): Promise<void> {
    // A daemon that stops takes its card away in the middle of a call.
    if (this.#choice === 'off' && kind !== 'mismatch') return this.#dropCard();
    const name = this.#card?.info?.name ?? this.#approved?.name;
    const why = `${name ?? 'the graphics card'} cannot be used: ${clause}`;
    const isLasting = kind === 'mismatch' || kind === 'self-test';
    this.#bar(isLasting ? 'for good' : 'for now');
    for (const listener of [...this.#listeners]) await listener({ kind, why });
  }

  #bar(how: 'for now' | 'for good'): void {
    this.#dropCard();
    if (this.#barred !== 'for good') this.#barred = how;
    clearTimeout(this.#forgivingTimer);
    this.#forgivingTimer = setTimeout(() => {
      if (this.#barred === 'for now') this.#barred = undefined;
    }, FORGIVING_MS).unref();
  }

  #dropCard(): void {
    this.#card?.close();
    this.#card = undefined;
  }
}

/** Of one card, or of the busiest; 0 if the driver's tool does not tell. */
async function readLoad(card: string | number | undefined): Promise<number> {
  const query = ['--query-gpu=utilization.gpu', '--format=csv,noheader,nounits'];
  if (card !== undefined) query.push(`--id=${card}`);
  const options = { timeout: QUERY_MS_MAX, windowsHide: true };
  const { stdout } = await promisify(execFile)('nvidia-smi', query, options).catch(() => ({
    stdout: '',
  }));
  return Math.max(0, ...stdout.split('\n').map((line) => Number(line) || 0)) / 100;
}
