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
const INHIBIT_OPTIONS = ['--who=quantd', '--why=A run is in progress'];
// The best lock first. Desktops suspend by their own timers, which only a `sleep` lock stops.
const LOCKS = [
  // From systemd 257 on, a plain lock would also keep the user from suspending the machine.
  ['--what=sleep', '--mode=block-weak'],
  ['--what=sleep', '--mode=block'],
  // Outside a local session, polkit may allow only this one.
  ['--what=idle', '--mode=block'],
] as const;

export const linux: System = {
  ...posix,
  foldPath: (path) => path,
  isLocalDisk: async (path) => LOCAL_TYPES.has((await statfs(path)).type),
  availableMemory: freemem,
  isOnBattery: () => isDischarging('/sys/class/power_supply'),
  preventSleep: takeBestLock,
  localNetworkHint: undefined,
};

function takeBestLock(onFailure: (why: string) => void): () => void {
  let isReleased = false;
  let release = (): void => undefined;
  const take = ([lock, ...weaker]: readonly (readonly string[])[]): void => {
    if (lock === undefined || isReleased) return;
    release = startInhibitor('systemd-inhibit', [...lock, ...INHIBIT_OPTIONS], (why) => {
      // The last lock does not stop a desktop's timers, so the user must know.
      if (weaker.length === 1) onFailure(`${why}; docs/platforms.md says how to allow it`);
      take(weaker);
    });
  };
  take(LOCKS);
  return () => {
    isReleased = true;
    release();
  };
}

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
