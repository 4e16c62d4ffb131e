/**
 * Decides when a guest takes no work: outside its hours, on battery, or while its machine is in use.
 *
 *   clock, power supply, processor times ──▶ whyPause, every ten seconds
 */

import { cpus } from 'node:os';
import { system } from '../adapters/system/system.ts';
import type { Clock } from '../ports/index.ts';
import { every } from '../roles/shared/interval.ts';

export interface PauseOptions {
  /** From the first hour until the second, by the machine's own time. */
  readonly hours?: readonly [number, number] | undefined;
  /** The guest pauses while other programs use more than this share of the CPU. */
  readonly busyShare: number;
}

interface Conditions {
  readonly hour: number;
  readonly isOnBattery: boolean;
  readonly othersShare: number;
}

// Long enough that the start of a program is no reason to drop work.
const LOOK_MS = 10_000;

/** The reason for a pause, to follow "paused"; undefined if it should work. */
export function whyPause({ hours, busyShare }: PauseOptions, now: Conditions): string | undefined {
  const [from, to] = hours ?? [0, 24];
  const isTime = from < to ? now.hour >= from && now.hour < to : now.hour >= from || now.hour < to;
  if (!isTime) return 'outside its hours';
  if (now.isOnBattery) return 'on battery';
  return now.othersShare > busyShare ? 'while other programs use the CPU (see --busy)' : undefined;
}

/** @returns a function that stops watching */
export function watchPauses(
  options: PauseOptions,
  clock: Clock,
  isGuest: () => boolean,
  pause: (why: string | undefined) => void,
): () => void {
  let before = processorTimes();
  let isOnBattery = false;
  const notify = (othersShare: number): void =>
    pause(whyPause(options, { hour: new Date().getHours(), isOnBattery, othersShare }));
  const look = async (othersShare: number): Promise<void> => {
    isOnBattery = await system.isOnBattery();
    notify(othersShare);
  };
  notify(0);
  if (isGuest()) void look(0);
  return every(clock, LOOK_MS, () => {
    const [now, last] = [processorTimes(), before];
    before = now;
    const share = (now.othersMs - last.othersMs) / Math.max(1, now.allMs - last.allMs);
    if (isGuest()) void look(Math.min(1, share));
  });
}

function processorTimes(): { readonly allMs: number; readonly othersMs: number } {
  const { user, system } = process.cpuUsage();
  let [busyMs, idleMs] = [0, 0];
  for (const { times } of cpus()) {
    busyMs += times.user + times.nice + times.sys + times.irq;
    idleMs += times.idle;
  }
  return { allMs: busyMs + idleMs, othersMs: busyMs - (user + system) / 1000 };
}
