/**
 * Decides whether this machine is paused, and why.
 *
 *   quantd pause, the limits, the conditions every ten seconds ──▶ why(work)
 */

import type { LimitsFile, StoredPause } from '../../proto/formats/limits-file.ts';
import { type Hours, isWithin } from '../../proto/requests/hours.ts';
import { systemFault, systemFaults } from '../../proto/system-faults.ts';
import type { Gpu } from '../ports/gpu.ts';
import type { Clock } from '../ports/index.ts';
import { every } from '../roles/shared/interval.ts';
import { Watchers } from '../util/watchers.ts';
import type { Conditions } from './conditions.ts';
import type { LimitStore } from './limit-store.ts';

/** Work for other machines, this machine's queued runs, and runs started with `--now`. */
const WORK = ['others', 'queued', 'now'] as const;
export type WorkKind = (typeof WORK)[number];

interface Pause {
  /** It follows the word "paused". */
  readonly why: string;
  /** The pause stops this kind of work, and the kinds before it in `WORK`. */
  readonly reach: WorkKind;
}

/** What this machine is to the others; undefined if it works for nobody. */
export type Role = 'member' | 'guest' | undefined;

/** What other programs have used at one look, 0 to 1. */
interface Load {
  readonly cpu: number;
  /** 0 until it is measured. */
  gpu: number;
}

interface PausesParts {
  readonly store: LimitStore;
  readonly conditions: Conditions;
  readonly clock: Pick<Clock, 'after'>;
  readonly date: () => Date;
}

// Long enough that the start of a program is no reason to drop work.
const LOOK_MS = 10_000;
// A game that is loading its next level has not ended.
const CALM_LOOKS = 3;
const GUEST_BUSY_SHARE = 0.5;
// Logs and temporary files of other programs move the free space by less than this.
const FREED_BYTES_MIN = 16 * 1024 * 1024;
// The next run may be smaller than the one that has filled the disk.
const FULL_DISK_MS = 3_600_000;

export class Pauses {
  /** Notified when the answer of `why` has changed for any kind of work. */
  readonly changes = new Watchers();
  readonly close: () => void;
  readonly #parts: PausesParts;
  #current: readonly Pause[] = [];
  #role: Role;
  #isOnBattery = false;
  #loads: Load[] = [];
  #gpu: Gpu | undefined;
  #isMeasuringGpu = false;
  #fullDisk: { readonly untilMs: number; readonly freeBytes: number } | undefined;
  /** The daily limit that a download would have exceeded, and the day of that. */
  #spent: { readonly day: string; readonly limit: number } | undefined;
  #cancelWake = (): void => undefined;

  constructor(parts: PausesParts) {
    this.#parts = parts;
    const stopWatching = parts.store.changes.add(() => this.refresh());
    const stopLooking = every(parts.clock, LOOK_MS, () => {
      const load = { cpu: parts.conditions.othersShare(), gpu: 0 };
      this.#loads = [...this.#loads, load].slice(-CALM_LOOKS);
      void this.#measureGpu(load);
      void this.look();
    });
    this.close = () => {
      stopWatching();
      stopLooking();
      this.#cancelWake();
    };
    this.refresh();
  }

  /** Undefined if the machine may do this kind of work. */
  why(work: WorkKind): string | undefined {
    return this.#current.find(({ reach }) => WORK.indexOf(reach) >= WORK.indexOf(work))?.why;
  }

  /** @param by the coordinator that asks for it; undefined for the machine's owner */
  pause(by: StoredPause['by'], seconds: number | undefined): Promise<void> {
    const untilMs = seconds && this.#parts.date().getTime() + 1000 * seconds;
    const others = this.#lasting().filter((pause) => pause.by?.peer !== by?.peer);
    return this.#store({ pauses: [...others, { by, untilMs }] });
  }

  /**
   * @param peer a coordinator, which lifts only its own pause; undefined for the owner, who lifts all
   * @param seconds for this long, the machine also works outside the hours: a coordinator's, or for the owner all
   */
  resume(peer: string | undefined, seconds?: number): Promise<void> {
    if (peer === undefined) this.#fullDisk = undefined;
    const pauses = this.#lasting().filter(({ by }) => peer !== undefined && by?.peer !== peer);
    if (seconds === undefined) return this.#store({ pauses });
    const untilMs = this.#parts.date().getTime() + 1000 * seconds;
    const { overtime } = this.#parts.store.stored;
    return this.#store({
      pauses,
      overtime: { ...overtime, [peer ? 'cluster' : 'owner']: untilMs },
    });
  }

  /** Whose hours stop the machine now; the owner's if both do. */
  get closedHours(): 'owner' | 'cluster' | undefined {
    const { stored, limits, clusterLimits } = this.#parts.store;
    const { owner = 0, cluster = 0 } = stored.overtime ?? {};
    const now = this.#parts.date();
    const isClosed = (hours: Hours | undefined, overtimeMs: number): boolean =>
      hours !== undefined && !isWithin(hours, now) && overtimeMs <= now.getTime();
    if (isClosed(limits.hours, owner)) return 'owner';
    return isClosed(clusterLimits.hours, Math.max(owner, cluster)) ? 'cluster' : undefined;
  }

  /** The time at which `resume --for` ends, as text; undefined if it sets no hours aside. */
  get overtimeEnd(): string | undefined {
    const { stored, limits, clusterLimits } = this.#parts.store;
    const now = this.#parts.date();
    const { owner = 0, cluster = 0 } = stored.overtime ?? {};
    const untilMs = limits.hours ? owner : clusterLimits.hours ? Math.max(owner, cluster) : 0;
    return untilMs > now.getTime() ? timeText(new Date(untilMs), now) : undefined;
  }

  /** A machine whose disk is full must still obey. It then forgets the change when it restarts. */
  async #store(change: Partial<LimitsFile>): Promise<void> {
    await this.#parts.store.update(change).catch((error: unknown) => {
      if (systemFault(error)?.kind !== systemFaults.diskFull) throw error;
    });
  }

  /** Stops the work for others until the disk has more space than it has after `free`. */
  async pauseForFullDisk(free: () => Promise<void>): Promise<void> {
    if (this.#fullDisk !== undefined) return;
    const { date, conditions } = this.#parts;
    const untilMs = date().getTime() + FULL_DISK_MS;
    this.#fullDisk = { untilMs, freeBytes: Number.POSITIVE_INFINITY };
    this.refresh();
    await free().catch(() => undefined);
    const freeBytes = await conditions.freeBytes();
    this.#fullDisk &&= { untilMs, freeBytes };
  }

  /** Counts a guest's download. @returns false if it would exceed the daily limit, and then pauses until tomorrow */
  spendDownload(bytes: number): boolean {
    const { store } = this.#parts;
    const limit = store.limits.dailyDownloadBytes;
    if (limit === undefined) return true;
    const day = dayOf(this.#parts.date());
    const { downloaded } = store.stored;
    const total = (downloaded?.day === day ? downloaded.bytes : 0) + bytes;
    if (total <= limit) store.countDownload({ day, bytes: total });
    else this.#spent = { day, limit };
    if (total > limit) this.refresh();
    return total <= limit;
  }

  /** The default limits depend on the role. */
  assumeRole(role: Role): Promise<void> {
    this.#role = role;
    return this.look();
  }

  /** From now on, `--busy` also counts what other programs use of this card. */
  watchGpu(gpu: Gpu): void {
    this.#gpu = gpu;
  }

  /** Nothing waits for it, so a card that hangs delays no other pause. */
  async #measureGpu(load: Load): Promise<void> {
    // Measuring holds back this machine's own work, so it needs a limit that can be exceeded.
    if (!this.#gpu?.isEnabled || this.#busyShare() >= 1 || this.#isMeasuringGpu) return;
    this.#isMeasuringGpu = true;
    load.gpu = await this.#gpu.othersShare().catch(() => 0);
    this.#isMeasuringGpu = false;
    this.refresh();
  }

  /** Measures the power supply and the disk again. */
  async look(): Promise<void> {
    const { conditions, date } = this.#parts;
    this.#isOnBattery = this.#batteryReach() !== undefined && (await conditions.isOnBattery());
    const full = this.#fullDisk;
    if (full !== undefined) {
      const hasSpace = (await conditions.freeBytes()) >= full.freeBytes + FREED_BYTES_MIN;
      if (hasSpace || date().getTime() >= full.untilMs) this.#fullDisk = undefined;
    }
    this.refresh();
  }

  refresh(): void {
    const describe = (): string => WORK.map((work) => this.why(work)).join('\n');
    const before = describe();
    const now = this.#parts.date();
    const lasting = this.#lasting();
    // The owner's pause comes first, because no coordinator can lift it.
    const asked = lasting.map((pause) => askedPause(pause, now));
    this.#current = [
      ...asked.filter(({ reach }) => reach === 'now'),
      ...this.#limitPauses(now),
      ...asked.filter(({ reach }) => reach !== 'now'),
    ];
    this.#cancelWake();
    const leftMs = Math.min(...lasting.map(({ untilMs = Infinity }) => untilMs)) - now.getTime();
    if (leftMs <= LOOK_MS) this.#cancelWake = this.#parts.clock.after(leftMs, () => this.refresh());
    if (describe() !== before) this.changes.notify();
  }

  #lasting(): StoredPause[] {
    const nowMs = this.#parts.date().getTime();
    return this.#parts.store.stored.pauses.filter(({ untilMs = Infinity }) => untilMs > nowMs);
  }

  /** A limit that the owner has set also holds for the machine's own runs. A default or a coordinator's does not. */
  #limitPauses(now: Date): Pause[] {
    const { limits, clusterLimits, stored } = this.#parts.store;
    const { hours, busyShare = 1, dailyDownloadBytes } = limits;
    const pauses: Pause[] = [];
    const { closedHours } = this;
    if (closedHours === 'owner')
      pauses.push({ why: `outside its hours (${hours?.text})`, reach: 'queued' });
    if (closedHours === 'cluster') {
      const why = `outside the hours that ${stored.cluster?.by} has set (${clusterLimits.hours?.text})`;
      pauses.push({ why, reach: 'others' });
    }
    const batteryReach = this.#batteryReach();
    if (this.#isOnBattery && batteryReach !== undefined)
      pauses.push({ why: 'on battery', reach: batteryReach });
    const load = Math.max(0, ...this.#loads.flatMap(({ cpu, gpu }) => [cpu, gpu]));
    if (load > this.#busyShare()) {
      const why = 'while other programs keep it busy';
      pauses.push({ why, reach: load > busyShare ? 'queued' : 'others' });
    }
    if (this.#fullDisk !== undefined)
      pauses.push({ why: 'while its disk is full', reach: 'others' });
    if (this.#spent?.day === dayOf(now) && this.#spent.limit === dailyDownloadBytes)
      pauses.push({ why: 'until tomorrow, at its daily download limit', reach: 'others' });
    return pauses;
  }

  #busyShare(): number {
    const { limits, clusterLimits } = this.#parts.store;
    const own = limits.busyShare ?? (this.#role === 'guest' ? GUEST_BUSY_SHARE : 1);
    return Math.min(own, clusterLimits.busyShare ?? 1);
  }

  #batteryReach(): WorkKind | undefined {
    const { battery } = this.#parts.store.limits;
    if (battery === 'pause') return 'queued';
    if (this.#parts.store.clusterLimits.battery === 'pause') return 'others';
    return battery === undefined && this.#role !== undefined ? 'others' : undefined;
  }
}

function askedPause({ by, untilMs }: StoredPause, now: Date): Pause {
  const until = untilMs === undefined ? '' : ` until ${timeText(new Date(untilMs), now)}`;
  return { why: `by ${by?.name ?? 'its owner'}${until}`, reach: by ? 'others' : 'now' };
}

// Swedish dates have the form of ISO 8601.
const dayOf = (date: Date): string => date.toLocaleDateString('sv-SE');

function timeText(date: Date, now: Date): string {
  const time = date.toLocaleTimeString('sv-SE').slice(0, 5);
  return dayOf(date) === dayOf(now) ? time : `${dayOf(date)} ${time}`;
}
