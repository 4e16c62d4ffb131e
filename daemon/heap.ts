/** Tells V8 how far the heap may grow between two major collections. */

import process from 'node:process';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

// V8 counts buffers as heap, and by default marks all of it every second while activations are transferred. A small
// heap may therefore triple. A large one, such as that of a plan for a model of 1 T, cannot afford that.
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
