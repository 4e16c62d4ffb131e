/**
 * Wave plan: chooses how many chunks pass a stage together, and how many a layer takes at a time.
 *
 *   sizes of the stage, offered memory ──▶ planWaves ──▶ chunks of a wave, chunks of a slice
 *
 * A slice is the input of one call of the kernels, and needs scratch memory. A wave stays in memory
 * from the first layer of the stage to the last. Neither changes the result.
 */

import { FaultError } from '../../../proto/fault.ts';
import { measureFaults } from './measure-faults.ts';

export interface WaveSizes {
  /** Chunks of the lease. */
  readonly chunks: number;
  /** Tokens of a chunk. */
  readonly positions: number;
  /** Bytes of the registers that pass from layer to layer, for one chunk. */
  readonly stateBytes: number;
  /** Scratch memory of the layer that needs most, for so many chunks at a time. */
  readonly scratchBytes: (chunks: number) => number;
  /** Bytes of the sums of the largest layer, and of all layers. */
  readonly sumsBytesLargest: number;
  readonly sumsBytes: number;
  /** The limit for waves, scratch memory and sums together. */
  readonly memoryBytes: number;
  /** Whether a wave should have all chunks, if the memory allows. */
  readonly isWhole: boolean;
  /** The most chunks of a wave. */
  readonly waveChunksMax: number;
}

export interface WavePlan {
  readonly waveChunks: number;
  readonly sliceChunks: number;
  readonly scratchBytes: number;
}

// One wave is computed while the next is fetched, and another lease may wait for its first.
export const WAVES_IN_MEMORY = 3;
// The number of leases that core/schedule/measuring-peer.ts gives to a peer.
export const LEASES_AT_A_TIME = 2;
// So each expert gets a few hundred tokens, and its weights are read once for all of them.
const SLICE_TOKENS = 4096;

/** @throws FaultError notEnoughMemory */
export function planWaves(sizes: WaveSizes): WavePlan {
  const { chunks, positions, isWhole, waveChunksMax, memoryBytes } = sizes;
  const sliceMax = Math.max(
    1,
    Math.min(chunks, waveChunksMax, Math.ceil(SLICE_TOKENS / positions)),
  );
  const waveMax = Math.max(1, Math.min(chunks, waveChunksMax));
  for (let slice = sliceMax; slice >= 1; slice--) {
    const waves = isWhole ? [waveMax, slice] : [slice, waveMax];
    const fitting = waves.find((wave) => neededBytes(sizes, wave, slice) <= memoryBytes);
    if (fitting === undefined) continue;
    const wave = isWhole ? largestWave(sizes, slice, waveMax) : fitting;
    return { waveChunks: wave, sliceChunks: slice, scratchBytes: sizes.scratchBytes(slice) };
  }
  const why = `a chunk of ${positions} tokens needs ${leastWaveBytes(sizes)} bytes, ${memoryBytes} are offered`;
  throw new FaultError(measureFaults.notEnoughMemory, { why });
}

/** The least memory that allows a plan. */
export function leastWaveBytes(sizes: LeastSizes): number {
  return Math.min(neededBytes(sizes, 1, 1), neededBytes(sizes, sizes.chunks, 1));
}

type LeastSizes = Pick<
  WaveSizes,
  'chunks' | 'stateBytes' | 'scratchBytes' | 'sumsBytesLargest' | 'sumsBytes'
>;

function largestWave(sizes: WaveSizes, slice: number, most: number): number {
  for (let wave = most; wave > slice; wave--) {
    if (neededBytes(sizes, wave, slice) <= sizes.memoryBytes) return wave;
  }
  return slice;
}

function neededBytes(sizes: LeastSizes, wave: number, slice: number): number {
  const { chunks, stateBytes, scratchBytes, sumsBytesLargest, sumsBytes } = sizes;
  // If all chunks pass one layer before the next begins, only one layer has open sums;
  // otherwise waves of two leases may take turns.
  const sums = wave >= chunks ? sumsBytesLargest : LEASES_AT_A_TIME * sumsBytes;
  return WAVES_IN_MEMORY * wave * stateBytes + scratchBytes(slice) + sums;
}
