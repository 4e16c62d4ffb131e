/** Tells V8 how far the heap may grow between two major collections. */

import process from 'node:process';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

// V8 counts buffers as heap, and by default marks the whole heap every second while activations are transferred: 5 % of
// the time on single-core machines. Letting a small heap triple avoids that, for 20 MB more memory. Tripling a large
// heap, as when a 1 T model is planned, would take too much memory.
const GROWTH_PERCENT = { small: 200, large: 40 };
const LARGE_HEAP_BYTES = 192 * 1024 * 1024;
// Any changed flag makes V8 reject the precompiled code of Node's own modules, which slows down a short run.
const STARTUP_CPU_MICROSECONDS = 3_000_000;
const LOOK_MS = 1000;

export function limitHeapGrowth(): void {
  let percent: number | undefined;
  const look = (): void => {
    const size = getHeapStatistics().used_heap_size > LARGE_HEAP_BYTES ? 'large' : 'small';
    if (size === 'small' && process.cpuUsage().user < STARTUP_CPU_MICROSECONDS) return;
    if (GROWTH_PERCENT[size] === percent) return;
    percent = GROWTH_PERCENT[size];
    setFlagsFromString(`--heap-growing-percent=${percent}`);
  };
  setInterval(look, LOOK_MS).unref();
}
