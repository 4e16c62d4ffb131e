/** Encodes a set of an output's extents as a bitmap; the first extent is the lowest bit of the first byte. */

import type { OutputExtentIndex, OutputExtents } from '../../core/plan/extent-list.ts';

export function extentBits(extents: Iterable<OutputExtentIndex>, count: number): Uint8Array {
  const bits = new Uint8Array(Math.ceil(count / 8));
  for (const extent of extents) bits[extent >> 3] = (bits[extent >> 3] ?? 0) | (1 << (extent & 7));
  return bits;
}

/** The extents whose bit is set; missing bits count as not set. */
export function setBits(bits: Uint8Array, extents: OutputExtents<unknown>): OutputExtentIndex[] {
  return [...extents.keys()].filter(
    (extent) => (((bits[extent >> 3] ?? 0) >> (extent & 7)) & 1) === 1,
  );
}
