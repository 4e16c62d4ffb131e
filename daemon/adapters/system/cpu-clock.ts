/**
 * Reads CPU time for benchmarks, which use it to discount the machine's other work.
 *
 * Windows counts it in ticks of 15.6 ms, so most samples of a benchmark would seem to take no time. With such a
 * clock all cores count as busy all the time, which makes benchmarks use wall time.
 */

import { availableParallelism } from 'node:os';

// A precise clock advances by a few microseconds between two readings.
const STEP_SECONDS_MAX = 1e-4;
const READINGS_MAX = 1000;

let isPrecise: boolean | undefined;

/** @param read a CPU clock of this process; by default that of all its threads */
export function cpuSeconds(read: () => number = readProcessSeconds): number {
  isPrecise ??= hasFineSteps(readProcessSeconds);
  return isPrecise ? read() : (availableParallelism() * performance.now()) / 1000;
}

export function hasFineSteps(read: () => number): boolean {
  for (let reading = 0; reading < READINGS_MAX; reading++) {
    const before = read();
    const step = read() - before;
    if (step > 0 && step < STEP_SECONDS_MAX) return true;
  }
  return false;
}

function readProcessSeconds(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1e6;
}
