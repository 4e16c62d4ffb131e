/** Keeps garbage from tripling a large heap, such as that of a plan for a model of 1 T. */

import { getHeapStatistics, setFlagsFromString } from 'node:v8';

// Below this, the rare collections that cli/client/daemon.ts asks for are worth their memory.
const LARGE_HEAP_BYTES = 192 * 1024 * 1024;
const GROWTH_PERCENT = { small: 200, large: 40 };
const LOOK_MS = 1000;

export function limitHeapGrowth(): void {
  let percent = GROWTH_PERCENT.small;
  const look = (): void => {
    const size = getHeapStatistics().used_heap_size > LARGE_HEAP_BYTES ? 'large' : 'small';
    if (GROWTH_PERCENT[size] === percent) return;
    percent = GROWTH_PERCENT[size];
    setFlagsFromString(`--heap-growing-percent=${percent}`);
  };
  setInterval(look, LOOK_MS).unref();
}
