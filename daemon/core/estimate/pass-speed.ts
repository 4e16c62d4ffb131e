/** Corrects a timed matmul for what a short benchmark cannot see. docs/internals/estimates.md has the sources. */

import type { Forward } from '../models/forward.ts';

// Amdahl's law: the main thread's work between layers, and the waiting at the end of each parallel loop.
const SERIAL_SHARES = { dense: 0.015, experts: 0.04 };

/** @param timed multiplications per second, as if every thread were always busy */
export function estimatePassSpeed(timed: number, threads: number, forward: Forward): number {
  const kind = isDense(forward) ? 'dense' : 'experts';
  return timed / (1 + SERIAL_SHARES[kind] * (threads - 1));
}

export function isDense({ layers }: Pick<Forward, 'layers'>): boolean {
  return layers.every(({ operations }) => operations.every(({ kind }) => kind !== 'experts'));
}
