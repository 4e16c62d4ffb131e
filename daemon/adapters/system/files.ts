/** Node's `rename`, `rm` and `unlink`, retried while another program has the file open. Close our own handles first. */

import type { RmOptions } from 'node:fs';
import * as fs from 'node:fs/promises';
import { retryWhileBusy } from '../../../proto/system/retry-busy.ts';
import { codeOf } from '../../../proto/system-faults.ts';
import { system } from './system.ts';

export function rename(from: string, to: string): Promise<void> {
  return retryWhileBusy(system.busyCodes, () => fs.rename(from, to));
}

export function rm(path: string, options?: RmOptions): Promise<void> {
  return retryWhileBusy(system.busyCodes, () => fs.rm(path, options));
}

/** Does nothing if there is no such file. It takes one system call, where `rm` takes three. */
export async function unlink(path: string): Promise<void> {
  try {
    await retryWhileBusy(system.busyCodes, () => fs.unlink(path));
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
  }
}
