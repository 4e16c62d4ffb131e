/** Gives back all memory that the process no longer uses. Neither Node nor glibc does that while it is idle. */

import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { dropIdleBuffers } from '../../util/buffer-pool.ts';
import { fromAddon } from './kernels.ts';

/** Blocks for two full garbage collections. */
export function freeMemory(addonPath: string): void {
  dropIdleBuffers();
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  // Buffers are freed in the background, and the second collection waits for that.
  collect();
  collect();
  (fromAddon(addonPath, 'releaseFreeMemory') as () => void)();
}
