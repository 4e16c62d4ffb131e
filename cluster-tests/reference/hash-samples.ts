/** The sizes and ranges of the samples that hashes.ts and sequence-hashes.ts share. */

import type { SampleSource, Spread } from './samples.ts';

export type Add = (numbers: ArrayBufferView) => void;
export type Operation = (samples: SampleSource, add: Add) => void;

export const counts = [1, 7, 16, 37, 70];
export const usual: Spread = { lowest: 118, count: 12 };
export const finite: Spread = { lowest: 0, count: 255 };
export const aroundOne: Spread = { lowest: 120, count: 14 };
export const subnormal: Spread = { lowest: 0, count: 3 };
export const even: Spread = { lowest: 126, count: 2 };
export const small: Spread = { lowest: 90, count: 20 };
export const blunt: Spread = { lowest: 122, count: 6 };
export const sharp: Spread = { lowest: 126, count: 6 };
export const huge: Spread = { lowest: 200, count: 40 };
export const tiny: Spread = { lowest: 62, count: 20 };

/** Rows of `width` numbers that begin `stride` numbers apart. */
export const rowsOf = (numbers: Float32Array, stride: number, width: number): Float32Array[] =>
  Array.from({ length: numbers.length / stride }, (_, row) =>
    numbers.subarray(row * stride, row * stride + width),
  );
