/**
 * Keeps the graphics cards within the limits of this machine.
 *
 *   --gpu, the role ──▶ decideGpu ──▶ choose        a mismatch ──▶ the limits file        a pause ──▶ release
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { reasonOf } from '../../proto/fault.ts';
import type { GraphicsCard } from '../../proto/peer/peer-messages.ts';
import type { GpuDecision } from '../../proto/reports/upkeep.ts';
import { changeLimits, type LimitOptions } from '../../proto/requests/limit-options.ts';
import type { Gpu, GpuChoice } from '../ports/gpu.ts';
import type { Log } from '../ports/index.ts';
import { decideGpu } from './decide-gpu.ts';
import type { LimitStore } from './limit-store.ts';
import type { Pauses, Role } from './pauses.ts';

interface DaemonSettings {
  /** Those of the command that has started this daemon for its runs. */
  readonly ownLimits: LimitOptions;
  /** Undefined if the daemon works for no other machine. */
  readonly peering: { readonly begins: 'up' | 'join' } | undefined;
}

const FINDING_MS_MAX = 3000;

export class GpuLimit {
  readonly #store: LimitStore;
  readonly #pauses: Pauses;
  readonly #date: () => Date;
  #gpu: Gpu | undefined;
  #log: Pick<Log, 'write'> | undefined;
  #keepsCardsTimed = false;
  #chosen: GpuChoice = 'off';
  /** It replaces the stored limit until the owner sets that again. */
  #ownOption: string | undefined;
  #peering: DaemonSettings['peering'];
  #role: Role | 'unread' = 'unread';

  constructor(store: LimitStore, pauses: Pauses, date: () => Date) {
    this.#store = store;
    this.#pauses = pauses;
    this.#date = date;
  }

  get decision(): GpuDecision {
    const { options, gpuMismatch } = this.#store.stored;
    // The option of one command neither ends a mismatch nor belongs in the hint about it.
    const gpu = gpuMismatch === undefined ? this.#ownOption : undefined;
    const cluster = this.#peering && this.#store.stored.cluster;
    const limits = { options: changeLimits(options, { gpu }), cluster, gpuMismatch };
    return decideGpu(limits, this.#mayBeGuest());
  }

  /** This machine's cards, with the limit that keeps them off; undefined if it has none. */
  get cards(): GraphicsCard[] | undefined {
    const cards = this.#gpu?.cards ?? [];
    if (cards.length === 0) return undefined;
    const { decision } = this;
    const limit =
      decision.choice === 'off'
        ? decision.why
        : `this machine has the limit --gpu ${decision.choice}`;
    return cards.map((card) => (card.isOff ? { ...card, why: limit } : card));
  }

  /** Lists the cards, unless that is done. A driver that hangs does not hold up the caller for long. */
  async findCards(): Promise<void> {
    await Promise.race([this.#gpu?.find(), sleep(FINDING_MS_MAX, undefined, { ref: false })]);
  }

  /** Call it once, with a card that is still off. */
  follow(gpu: Gpu, { ownLimits, peering }: DaemonSettings, log: Pick<Log, 'write'>): void {
    this.#gpu = gpu;
    this.#log = log;
    this.#ownOption = ownLimits.gpu;
    this.#peering = peering;
    this.#store.gpuRequests.add(() => {
      this.#ownOption = undefined;
      this.#choose();
    });
    gpu.onFault(async ({ kind, why }) => {
      if (kind === 'mismatch') await this.#rememberMismatch(why);
    });
    this.#pauses.watchGpu(gpu);
    this.#pauses.changes.add(() => {
      if (this.#pauses.why('others') !== undefined) gpu.release();
      else this.#timeCards();
    });
    this.chooseIfChanged();
  }

  /** Other machines divide their runs by the speeds of the cards, so a member does not wait for work to time them. */
  keepCardsTimed(): void {
    this.#keepsCardsTimed = true;
    this.#timeCards();
  }

  assumeRole(role: Role): void {
    this.#role = role;
    this.chooseIfChanged();
  }

  /** A machine that has not read its membership, or is still joining, does not know that yet. */
  #mayBeGuest(): boolean {
    if (this.#peering === undefined) return false;
    if (this.#role === undefined) return this.#peering.begins === 'join';
    return this.#role !== 'member';
  }

  async #rememberMismatch(why: string): Promise<void> {
    const written = this.#store.update({ gpuMismatch: { why, atMs: this.#date().getTime() } });
    this.chooseIfChanged();
    // A full disk must not end the run that waits for this.
    await written.catch((error: unknown) => {
      this.#log?.write(
        'warn',
        `the card stays off only until the next restart: ${reasonOf(error)}`,
      );
    });
  }

  /** Every choice lets a faulty card try again, so only the owner may repeat one. */
  chooseIfChanged(): void {
    if (this.decision.choice !== this.#chosen) this.#choose();
  }

  #choose(): void {
    if (this.#gpu === undefined) return;
    this.#chosen = this.decision.choice;
    this.#gpu.choose(this.#chosen);
    this.#timeCards();
  }

  #timeCards(): void {
    if (!this.#keepsCardsTimed || this.#pauses.why('others') !== undefined) return;
    const gpu = this.#gpu;
    const timing = gpu?.find().then(() => gpu.time('weights'));
    timing?.catch((error: unknown) => {
      this.#log?.write('warn', `cannot time the graphics cards: ${reasonOf(error)}`);
    });
  }
}
