/** The parts that Linux and macOS share. */

import { spawn } from 'node:child_process';
import { chmod, open, stat } from 'node:fs/promises';
import { sh } from '../../../proto/system/shell.ts';
import { codeOf } from '../../../proto/system-faults.ts';
import type { System } from './system-interface.ts';
import { unixSocket } from './unix-socket.ts';

const OTHERS_MAY = 0o077;
// In such a directory, as in /tmp, others can add files, but neither replace nor open ours.
const STICKY = 0o1000;
// VirtualBox's shared folders and older CIFS cannot sync a directory.
const UNSUPPORTED = new Set(['EINVAL', 'ENOTSUP', 'ENOSYS']);

async function isOpenToOthers(directory: string): Promise<boolean> {
  const { mode } = await stat(directory);
  return (mode & OTHERS_MAY) !== 0 && (mode & STICKY) === 0;
}

type Unshared =
  | 'foldPath'
  | 'isLocalDisk'
  | 'availableMemory'
  | 'isOnBattery'
  | 'preventSleep'
  | 'localNetworkHint';

export const posix: Omit<System, Unshared> = {
  shell: sh,
  localApi: unixSocket,
  useNativeCalls: () => undefined,
  toPortablePath: (path) => path,
  isValidPath: (path) => path.split('/').every((name) => !/^\.{0,2}$|\0/.test(name)),
  isSameFile: (a, b) => a.ino === b.ino && a.dev === b.dev,
  // An SMB share follows the rules of Windows.
  busyCodes: ['EBUSY'],
  syncDirectory: async (path) => {
    const directory = await open(path, 'r');
    try {
      await directory.sync();
    } catch (error) {
      if (!UNSUPPORTED.has(codeOf(error))) throw error;
    } finally {
      await directory.close();
    }
  },
  isUnderRosetta: async () => false,
  makeSparse: () => undefined,
  restrictToOwner: async (directory) => {
    const { mode } = await stat(directory);
    if ((mode & OTHERS_MAY) !== 0) await chmod(directory, 0o700).catch(() => undefined);
    return !(await isOpenToOthers(directory));
  },
  isOpenToOthers,
  startShell: (command, cwd, env) =>
    spawn('/bin/sh', ['-c', command], { cwd, env, stdio: 'ignore', detached: true }),
  needsMulticastInterface: false,
};

/**
 * Starts a program that prevents sleep while its child runs. That child is `cat`, which ends when its pipe closes,
 * so even a killed daemon leaves nothing behind.
 */
export function startInhibitor(
  program: string,
  args: readonly string[],
  onFailure: (why: string) => void,
): () => void {
  const child = spawn(program, [...args, 'cat'], { stdio: ['pipe', 'ignore', 'ignore'] });
  child.once('error', (error) => onFailure(error.message));
  child.once('exit', (code) => {
    if (code) onFailure(`${program} exited with code ${code}`);
  });
  return () => child.stdin?.destroy();
}
