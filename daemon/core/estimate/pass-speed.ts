/** Corrects a timed matmul for what a short benchmark cannot see. docs/internals/estimates.md has the sources. */

import type { Layer } from '../models/forward.ts';

// Amdahl's law: the main thread's work between layers, and the waiting at the end of each parallel loop.
const SERIAL_SHARE = 0.04;
// Integer matmuls are so fast that decoding weights and storing activations count for more.
const INTEGER_SHARE = 0.75;

/** @param timed multiplications per second, as if every thread were always busy */
export function estimatePassSpeed(
  timed: number,
  threads: number,
  precision: Layer['precision'],
): number {
  const sustained = precision === undefined ? timed : INTEGER_SHARE * timed;
  return sustained / (1 + SERIAL_SHARE * (threads - 1));
}
