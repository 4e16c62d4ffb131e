/**
 * Like `mkdir -p`, but a failure has the system's own reason.
 *
 * Node's `recursive` reports ENOENT for every refusal, such as that of a read-only disk, and below /proc it
 * never returns.
 */

import { mkdir, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { codeOf } from '../../../proto/system-faults.ts';

/** @param mode of the folders that it makes */
export async function makeFolder(path: string, mode: number = 0o777): Promise<void> {
  try {
    await mkdir(path, { mode });
  } catch (error) {
    const code = codeOf(error);
    if (code === 'EEXIST') return;
    // Windows reports EPERM for the root of a drive.
    if (code !== 'ENOENT' && (await stat(path).catch(() => undefined))?.isDirectory()) return;
    const above = dirname(path);
    if (code !== 'ENOENT' || above === path) throw error;
    await makeFolder(above, mode);
    await mkdir(path, { mode }).catch((again: unknown) => {
      // Another process may have made it meanwhile.
      if (codeOf(again) !== 'EEXIST') throw again;
    });
  }
}
