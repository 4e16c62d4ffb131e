/** Node's `rename` and `rm`, retried while another program has the file open. Close our own handles first. */

import type { RmOptions } from 'node:fs';
import * as fs from 'node:fs/promises';
import { retryWhileBusy } from '../../../proto/system/retry-busy.ts';
import { system } from './system.ts';

export function rename(from: string, to: string): Promise<void> {
  return retryWhileBusy(system.busyCodes, () => fs.rename(from, to));
}

export function rm(path: string, options?: RmOptions): Promise<void> {
  return retryWhileBusy(system.busyCodes, () => fs.rm(path, options));
}
