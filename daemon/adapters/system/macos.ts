/** macOS. */

import { execFile } from 'node:child_process';
import { totalmem } from 'node:os';
import { promisify } from 'node:util';
import type { SystemCalls } from '../../ports/system-calls.ts';
import { posix, startInhibitor } from './posix.ts';
import type { System } from './system-interface.ts';

let nativeCalls: SystemCalls | undefined;

export const macos: System = {
  ...posix,
  useNativeCalls: (calls) => {
    nativeCalls = calls;
  },
  foldPath: (path) => path.normalize().toLowerCase(),
  // Node's `statfs` lacks the mount flags, and its type numbers are not stable.
  isLocalDisk: async (path) => nativeCalls?.isLocalDrive(path) === true,
  // `freemem` leaves out the page cache.
  availableMemory: totalmem,
  isUnderRosetta: async () => (await readOutput('sysctl', '-n', 'sysctl.proc_translated')) === '1',
  isOnBattery: async () =>
    (await readOutput('/usr/bin/pmset', '-g', 'batt')).includes("'Battery Power'"),
  preventSleep: (onFailure) => startInhibitor('caffeinate', ['-i'], onFailure),
  localNetworkHint:
    'allow your terminal, or node for a service, in System Settings > Privacy & Security > Local Network',
};

/** The output is empty if the program fails. */
async function readOutput(program: string, ...args: string[]): Promise<string> {
  const result = await promisify(execFile)(program, args).catch(() => undefined);
  return result?.stdout.trim() ?? '';
}
