/** Linux, including WSL. */

import { readdir, readFile, statfs } from 'node:fs/promises';
import { freemem } from 'node:os';
import { join } from 'node:path';
import { posix, startInhibitor } from './posix.ts';
import type { System } from './system-interface.ts';

// Results of `statfs`: ext4, xfs, btrfs, f2fs, zfs, bcachefs, tmpfs, overlayfs, FAT, exFAT and NTFS.
const LOCAL_TYPES: ReadonlySet<number> = new Set([
  0xef53, 0x58465342, 0x9123683e, 0xf2f52010, 0x2fc12fc1, 0xca451a4e, 0x01021994, 0x794c7630,
  0x4d44, 0x2011bab0, 0x7366746e,
]);
// Desktops suspend by their own timers, which only a `sleep` lock stops.
const INHIBIT_OPTIONS = ['--what=sleep', '--who=quantd', '--why=A run is in progress'];

export const linux: System = {
  ...posix,
  foldPath: (path) => path,
  isLocalDisk: async (path) => LOCAL_TYPES.has((await statfs(path)).type),
  availableMemory: freemem,
  isOnBattery: () => isDischarging('/sys/class/power_supply'),
  preventSleep: (onFailure) => startInhibitor('systemd-inhibit', INHIBIT_OPTIONS, onFailure),
  localNetworkHint: undefined,
};

export async function isDischarging(supplies: string): Promise<boolean> {
  for (const supply of await readdir(supplies).catch(() => [])) {
    const read = (file: string) => readFile(join(supplies, supply, file), 'utf8').catch(() => '');
    const facts = await read('uevent');
    // The battery of a mouse has the scope Device.
    if (!/_STATUS=Discharging$/m.test(facts) || /_SCOPE=Device$/m.test(facts)) continue;
    // A USB-C port that powers a device discharges too. Older kernels have the type only in a file of its own.
    const type = /^POWER_SUPPLY_TYPE=(.*)$/m.exec(facts)?.[1] ?? (await read('type'));
    if (type.trim() === 'Battery') return true;
  }
  return false;
}
