/** macOS. */

import { execFile } from 'node:child_process';
import { totalmem } from 'node:os';
import { promisify } from 'node:util';
import { posix, startInhibitor } from './posix.ts';
import type { System } from './system-interface.ts';

export const macos: System = {
  ...posix,
  foldPath: (path) => path.normalize().toLowerCase(),
  // The type numbers of `statfs` are not stable.
  isLocalDisk: async () => false,
  // `freemem` leaves out the page cache.
  availableMemory: totalmem,
  isOnBattery: async () => {
    const result = await promisify(execFile)('/usr/bin/pmset', ['-g', 'batt']).catch(
      () => undefined,
    );
    return result?.stdout.includes("'Battery Power'") === true;
  },
  preventSleep: (onFailure) => startInhibitor('caffeinate', ['-i'], onFailure),
  localNetworkHint:
    'allow your terminal, or node for a service, in System Settings > Privacy & Security > Local Network',
};
