/**
 * Finds the tensors whose activations are too large for their type: llama.cpp then computes NaN.
 *
 *   sums of squares ──▶ estimatePeak ──▶ findOverflows ──▶ overflowDefects
 *
 * docs/quality.md has the limits, which were found by running llama.cpp.
 */

import { defects } from '../../../proto/defects.ts';
import { type Defect, defect } from '../../../proto/events/notices.ts';
import type { Overflow } from '../../../proto/events/score.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import { sentence } from './importance.ts';

export const F16_MAX = 65504;
/** Above this, the F16 scale of a block of 8-bit activations overflows. */
export const Q8_0_MAX = 127 * F16_MAX;
/** llama.cpp keeps the sum of this many activations in F16 for some types. */
const BLOCK_COLUMNS = 32;
// Massive activations recur in every chunk, so their sum over a long text says nothing about their size.
const WINDOW_CHUNKS = 8;
const WINDOW_TOKENS = 4096;
/** How many standard deviations the largest sum of a block is expected to reach. */
const DEVIATIONS = 6;

/**
 * Estimates the largest activation, or sum of a block of activations, with a safety margin.
 * @param meanSquares (slices, columns)
 * @param counts the tokens of each slice, if the imatrix records them
 * @param chunks 0 if unknown
 */
export function estimatePeak(
  meanSquares: Float32Array,
  slices: number,
  counts: Float32Array | undefined,
  chunks: number,
): number {
  const columns = meanSquares.length / slices;
  const tokens = counts?.reduce((sum, count) => sum + count, 0) ?? WINDOW_TOKENS;
  const share = Math.min(1, WINDOW_TOKENS / tokens, counts ? WINDOW_CHUNKS / chunks : 1);
  let square = 0;
  for (let slice = 0; slice < slices; slice++) {
    const seen = share * (counts?.length === slices ? (counts[slice] ?? 0) : tokens / slices);
    const row = meanSquares.subarray(slice * columns, (slice + 1) * columns);
    for (let first = 0; first < columns; first += BLOCK_COLUMNS) {
      let variance = 0;
      for (let at = first; at < Math.min(first + BLOCK_COLUMNS, columns); at++) {
        const meanSquare = row[at] ?? 0;
        // As if one token had caused the column's whole sum.
        square = Math.max(square, seen * meanSquare);
        variance += meanSquare;
      }
      square = Math.max(square, DEVIATIONS * DEVIATIONS * variance);
    }
  }
  return Math.sqrt(square);
}

/** Where a matrix of this type overflows with activations of this size: on CPUs already, or only on GPUs. */
export function overflowDevice(type: BlockTypeName, peak = 0): 'cpu' | 'gpu' | undefined {
  if (peak <= F16_MAX) return undefined;
  if (type === 'F16' || type === 'Q4_1' || type === 'Q5_1') return 'cpu';
  if (type === 'Q4_K' || type === 'Q5_K') return 'gpu';
  const { quantized, blockElements } = blockTypes[type];
  // Blocks of 256 are multiplied by Q8_K, whose scale is F32.
  return peak > Q8_0_MAX && quantized && blockElements < 256 ? 'cpu' : undefined;
}

/** The peak of each tensor's input, from an imatrix or from a score. */
export interface Peaks {
  readonly tensors: ReadonlyMap<string, { readonly peak?: number | undefined }>;
}

export function findOverflows(
  types: Iterable<readonly [string, BlockTypeName]>,
  peaks: Peaks | undefined,
): Overflow[] {
  return [...types].flatMap(([tensor, type]) => {
    const peak = peaks?.tensors.get(tensor)?.peak ?? 0;
    const device = overflowDevice(type, peak);
    return device === undefined ? [] : [{ tensor, device, peak }];
  });
}

/** Whether a file cannot be trusted on any machine, and so is never recommended. */
export function overflowsOnCpu(overflows: readonly Overflow[] = []): boolean {
  return overflows.some(({ device }) => device === 'cpu');
}

/** Each tensor once, with its larger peak; undefined if there is none. */
export function mergeOverflows(
  one: readonly Overflow[],
  other: readonly Overflow[] = [],
): Overflow[] | undefined {
  const byPeak = [...one, ...other].sort((a, b) => a.peak - b.peak);
  const byTensor = new Map(byPeak.map((overflow) => [overflow.tensor, overflow]));
  if (byTensor.size === 0) return undefined;
  return [...byTensor.values()].sort((a, b) => (a.tensor < b.tensor ? -1 : 1));
}

/** For a file that exists. A run avoids these types with recipe/safe-types.ts. */
export function overflowDefects(file: string, overflows: readonly Overflow[]): Defect[] {
  const places = { cpu: 'on any device, in', gpu: 'on a GPU, in' };
  return Object.entries(places).flatMap(([device, where]) => {
    const names = overflows.filter((each) => each.device === device).map(({ tensor }) => tensor);
    return sentence(where, names).map((why) => defect(defects.overflow, { file, why }));
  });
}
