/**
 * Finds the graphics cards of this machine, and says which of them take work.
 *
 *   the driver's list + the owner's choice ──▶ a CardWorker for each ──▶ gpu-layers.ts, gpu-jobs.ts
 */

import type { GpuShare, GpuWork } from '../../../proto/events/gpu-work.ts';
import type { GraphicsCard } from '../../../proto/peer/peer-messages.ts';
import type { Gpu, GpuChoice, GpuFault, GpuWorkKind } from '../../ports/gpu.ts';
import { Mutex } from '../../util/mutex.ts';
import { hasDriver, selectCards } from './card.ts';
import { type CardList, listCards } from './card-process.ts';
import { CardWorker, type Host } from './card-worker.ts';

// A driver that has found no card is asked again after so long: it may have been loaded since.
const LISTING_AGAIN_MS = 60_000;

type Listener = (fault: GpuFault) => void | Promise<void>;

const NO_WORK: GpuShare = { gpu: 0, cpu: 0, checked: 0 };

export class MachineGpu implements Gpu {
  readonly #host: Host;
  readonly #hasDriver: boolean;
  readonly #listing = new Mutex();
  readonly #listeners = new Set<Listener>();
  readonly #shares: Record<GpuWorkKind, GpuShare> = { layers: NO_WORK, weights: NO_WORK };
  #choice: GpuChoice = 'off';
  #list: CardList = { cards: [], error: '' };
  #listedMs = Number.NEGATIVE_INFINITY;
  #workers: readonly CardWorker[] = [];
  /** When work has last found that the choice names no card. */
  #missedMs = Number.NEGATIVE_INFINITY;
  /** The cards share a driver, so none is trusted after a mismatch. */
  #hasMismatch = false;
  #suspensions = 0;

  constructor(parts: Pick<Host, 'options' | 'cpu' | 'log'>) {
    this.#host = {
      ...parts,
      timing: new Mutex(),
      isAllowed: (card) => this.#isAllowed && this.#chosen.includes(card),
      onFault: (card, fault) => this.#onFault(card, fault),
    };
    this.#hasDriver = hasDriver(parts.options);
  }

  get isEnabled(): boolean {
    if (!this.#isAllowed) return false;
    const chosen = this.#chosen;
    return chosen.length > 0 ? chosen.some(({ isBarred }) => !isBarred) : !isRecent(this.#missedMs);
  }

  get work(): GpuWork | undefined {
    const names = this.#workers.filter(({ hasPassed }) => hasPassed).map(({ info }) => info.name);
    return names.length === 0 ? undefined : { name: names.join(' and '), ...this.#shares };
  }

  get cards(): GraphicsCard[] {
    return this.#workers.map(({ description }) => ({
      ...description,
      isOff: this.#choice !== 'all' && this.#choice !== description.index,
    }));
  }

  async find(): Promise<void> {
    if (!this.#hasDriver || this.#workers.length > 0) return;
    await this.#listing.run(async () => {
      if (this.#workers.length > 0 || isRecent(this.#listedMs)) return;
      this.#list = await listCards(this.#host.options);
      this.#listedMs = performance.now();
      this.#workers = this.#list.cards.map((info) => new CardWorker(info, this.#host));
    });
  }

  async time(kind: GpuWorkKind): Promise<void> {
    await this.takers(kind);
  }

  /** The cards that take this kind of work now. Those that have not been timed for it are timed first. */
  async takers(kind: GpuWorkKind): Promise<CardWorker[]> {
    if (!this.#isAllowed) return [];
    await this.find();
    const chosen = this.#chosen;
    if (chosen.length === 0) await this.#miss();
    await Promise.all(chosen.map((card) => card.prepare(kind)));
    return chosen.filter((card) => card.speed(kind) > 0);
  }

  choose(choice: GpuChoice): void {
    this.#choice = choice;
    this.#hasMismatch = false;
    this.#listedMs = this.#missedMs = Number.NEGATIVE_INFINITY;
    for (const card of this.#workers) card.reset();
  }

  beginRun(): void {
    for (const card of this.#workers) card.checks.reset();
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
    for (const card of this.#workers) card.release();
  }

  /** At once, for a daemon that stops. */
  close(): void {
    this.#choice = 'off';
    for (const card of this.#workers) card.close();
  }

  async othersShare(): Promise<number> {
    await this.find();
    return Math.max(0, ...(await Promise.all(this.#chosen.map((card) => card.othersShare()))));
  }

  count(kind: GpuWorkKind, where: keyof GpuShare, amount: number): void {
    if (where === 'cpu' && !this.isEnabled) return;
    const share = this.#shares[kind];
    this.#shares[kind] = { ...share, [where]: share[where] + amount };
  }

  get #isAllowed(): boolean {
    const isWanted = this.#choice !== 'off' && this.#suspensions === 0;
    return this.#hasDriver && isWanted && !this.#hasMismatch;
  }

  get #chosen(): CardWorker[] {
    const selected = selectCards(this.#list, this.#choice).cards;
    return this.#workers.filter(({ info }) => selected.includes(info));
  }

  /** Reports that once for each run. */
  async #miss(): Promise<void> {
    const isReported = isRecent(this.#missedMs);
    this.#missedMs = performance.now();
    if (isReported || this.#choice === 'off') return;
    const { error } = selectCards(this.#list, this.#choice);
    await this.#notify({ kind: 'unusable', why: `the graphics card cannot be used: ${error}` });
  }

  async #onFault({ info }: CardWorker, { kind, why }: GpuFault): Promise<void> {
    this.#hasMismatch ||= kind === 'mismatch';
    const name = this.#workers.length > 1 ? `${info.name} (card ${info.index})` : info.name;
    const hasOtherCard = this.isEnabled;
    await this.#notify({ kind, why: `${name} cannot be used: ${why}`, hasOtherCard });
  }

  async #notify(fault: GpuFault): Promise<void> {
    for (const listener of [...this.#listeners]) await listener(fault);
  }
}

const isRecent = (atMs: number): boolean => performance.now() - atMs < LISTING_AGAIN_MS;
