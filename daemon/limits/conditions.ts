/** Measures what a pause may depend on: the power supply, the load of other programs, and the free disk space. */

import { cpus } from 'node:os';
import { freeBytes } from '../adapters/disk/free-space.ts';
import { system } from '../adapters/system/system.ts';

export interface Conditions {
  isOnBattery(): Promise<boolean>;
  /** The share of the CPU that other programs have used since the last call. */
  othersShare(): number;
  /** On the disk of the data directory. */
  freeBytes(): Promise<number>;
}

export function openConditions(dataDirectory: string): Conditions {
  let before = processorTimes();
  return {
    isOnBattery: () => system.isOnBattery(),
    othersShare: () => {
      const [now, last] = [processorTimes(), before];
      before = now;
      return Math.min(1, (now.othersMs - last.othersMs) / Math.max(1, now.allMs - last.allMs));
    },
    freeBytes: () => freeBytes(dataDirectory).catch(() => 0),
  };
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
