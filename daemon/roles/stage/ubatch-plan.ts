/**
 * Chooses how many chunks form a micro-batch, and how many of them a layer takes at a time.
 *
 *   sizes of the stage, offered memory ──▶ planUbatches ──▶ chunks of a micro-batch, chunks of a slice
 *
 * A slice is the input of one call of the kernels, and needs scratch memory. A micro-batch stays in memory from
 * the first layer of the stage to the last. Neither changes the result.
 */

import type { Memory } from '../../core/run/disk-use.ts';
import { notEnoughMemory } from './faults.ts';

export interface UbatchSizes {
  /** Chunks of the lease. */
  readonly chunks: number;
  /** Tokens of a chunk. */
  readonly positions: number;
  /** Bytes of the registers that pass from layer to layer, for one chunk. */
  readonly stateBytes: number;
  /** Scratch memory of the layer that needs most, for this many chunks at a time. */
  readonly scratchBytes: (chunks: number) => number;
  /** Bytes of the sums of the largest layer, and of all layers. */
  readonly sumsBytesLargest: number;
  readonly sumsBytes: number;
  /** The limit for micro-batches, scratch memory and sums together. */
  readonly memoryBytes: number;
  /** The limit instead, if a single chunk needs more than `memoryBytes`. */
  readonly memoryBytesMax?: number | undefined;
  /** The chunks of a micro-batch, if the memory allows; otherwise it has as many as possible. */
  readonly hint?: number | undefined;
  /** What such micro-batches may take besides: they need the sums of all layers at once. Default: nothing. */
  readonly spareBytes?: number;
  /** The most chunks of a micro-batch. */
  readonly ubatchChunksMax: number;
}

export interface UbatchPlan {
  readonly ubatchChunks: number;
  readonly sliceChunks: number;
  readonly scratchBytes: number;
}

// One micro-batch is computed while the next is fetched, and another lease may wait for its first.
export const UBATCHES_IN_MEMORY = 3;
// The number of leases that core/schedule/measuring-peer.ts gives to a peer.
export const LEASES_AT_A_TIME = 2;
// So each expert gets a few hundred tokens, and its weights are read once for all of them.
const SLICE_TOKENS = 4096;
const REPEATED_TOKENS = 512;

// The search, the calibration and the score each have one.
const OVERLAPPING_PASSES = 3;

/** A pass that overlaps with others has a fixed share of both limits, so together they stay within them. */
export function passMemory(
  { memoryBytes, memoryBytesMax = memoryBytes }: Memory,
  overlaps: boolean,
) {
  const passes = overlaps ? OVERLAPPING_PASSES : 1;
  return { memoryBytes: memoryBytes / passes, memoryBytesMax: memoryBytesMax / passes };
}

/** @throws FaultError notEnoughMemory */
export function planUbatches(offered: UbatchSizes): UbatchPlan {
  const sizes = { ...offered, memoryBytes: memoryLimit(offered) };
  const { chunks, positions, hint, ubatchChunksMax, memoryBytes, spareBytes = 0 } = sizes;
  const sliceMax = Math.max(
    1,
    Math.min(chunks, ubatchChunksMax, Math.ceil(SLICE_TOKENS / positions)),
  );
  const ubatchMax = Math.max(1, Math.min(chunks, ubatchChunksMax));
  const planOf = (ubatch: number, slice: number): UbatchPlan => {
    return { ubatchChunks: ubatch, sliceChunks: slice, scratchBytes: sizes.scratchBytes(slice) };
  };
  const hinted = Math.min(hint ?? 0, sliceMax);
  if (hinted > 0 && neededBytes(sizes, hinted, hinted) <= memoryBytes + spareBytes)
    return planOf(hinted, hinted);
  for (let slice = sliceMax; slice >= 1; slice--) {
    const fits = [ubatchMax, slice].some((each) => neededBytes(sizes, each, slice) <= memoryBytes);
    if (fits) return planOf(largestUbatch(sizes, slice, ubatchMax), slice);
  }
  throw notEnoughMemory({ positions, needed: leastUbatchBytes(sizes), limit: memoryBytes });
}

/** A graphics card cuts its own slices. The CPU needs scratch memory only for the chunks that it repeats. */
export function planGpuUbatches(offered: UbatchSizes): UbatchPlan {
  const { positions, scratchBytes } = offered;
  const repeated = Math.ceil(REPEATED_TOKENS / positions);
  const plan = planUbatches({
    ...offered,
    scratchBytes: (chunks) => scratchBytes(Math.min(chunks, repeated)),
  });
  return { ...plan, sliceChunks: plan.ubatchChunks };
}

/** A large layer gets the usual amount on top of its minimum, so that slices can have several chunks. */
function memoryLimit(sizes: UbatchSizes): number {
  const { memoryBytes, memoryBytesMax = memoryBytes } = sizes;
  const least = leastUbatchBytes(sizes);
  return least <= memoryBytes ? memoryBytes : Math.min(memoryBytesMax, least + memoryBytes);
}

/** The least memory that allows a plan. */
export function leastUbatchBytes(sizes: LeastSizes): number {
  return Math.min(neededBytes(sizes, 1, 1), neededBytes(sizes, sizes.chunks, 1));
}

/** With more memory than this, the plan stays the same. */
export function mostUbatchBytes(sizes: LeastSizes, positions: number): number {
  return neededBytes(
    sizes,
    sizes.chunks,
    Math.min(sizes.chunks, Math.ceil(SLICE_TOKENS / positions)),
  );
}

export type LeastSizes = Pick<
  UbatchSizes,
  'chunks' | 'stateBytes' | 'scratchBytes' | 'sumsBytesLargest' | 'sumsBytes'
>;

function largestUbatch(sizes: UbatchSizes, slice: number, most: number): number {
  for (let ubatch = most; ubatch > slice; ubatch--) {
    if (neededBytes(sizes, ubatch, slice) <= sizes.memoryBytes) return ubatch;
  }
  return slice;
}

function neededBytes(sizes: LeastSizes, ubatch: number, slice: number): number {
  const { chunks, stateBytes, scratchBytes, sumsBytesLargest, sumsBytes } = sizes;
  // If all chunks pass one layer before the next starts, only one layer has open sums; otherwise micro-batches
  // of two leases may alternate.
  const sums = ubatch >= chunks ? sumsBytesLargest : LEASES_AT_A_TIME * sumsBytes;
  return UBATCHES_IN_MEMORY * ubatch * stateBytes + scratchBytes(slice) + sums;
}
