/**
 * NVFP4 and MXFP8 in a checkpoint: small floats, with a scale of one byte for each block of a row.
 *
 *   codes + scales ──▶ asMicroscaled ──▶ one tensor ──▶ models/microscaled-source.ts ──▶ kernels/dequantize/
 */

import type { SourceRange, UnusableTensor } from './checkpoint.ts';

export const MICROSCALED = {
  NVFP4: { blockElements: 16, codesPerByte: 2, codes: ['U8'], scales: ['F8_E4M3'] },
  MXFP8: { blockElements: 32, codesPerByte: 1, codes: ['F8_E4M3'], scales: ['U8', 'F8_E8M0'] },
} as const;

export type Microscaled = keyof typeof MICROSCALED;

export function isMicroscaled(dtype: string): dtype is Microscaled {
  return Object.hasOwn(MICROSCALED, dtype);
}

/** What a checkpoint stores beside the codes. */
export interface ScaleTensors {
  readonly scales: UnusableTensor;
  readonly multiplier?: UnusableTensor | undefined;
  readonly divisor?: UnusableTensor | undefined;
}

/** The codes as a tensor of this dtype, with the shape of its numbers; undefined unless all tensors fit. */
export function asMicroscaled(
  dtype: Microscaled,
  codes: UnusableTensor,
  { scales, multiplier, divisor }: ScaleTensors,
): UnusableTensor | undefined {
  const format = MICROSCALED[dtype];
  const outer = codes.shape.slice(0, -1);
  const columns = (codes.shape.at(-1) ?? 0) * format.codesPerByte;
  const matrices = outer.slice(0, -1).reduce((product, size) => product * size, 1);
  const isTensorScale = (tensor: UnusableTensor | undefined): boolean =>
    tensor === undefined ||
    (tensor.dtype === 'F32' &&
      [1, matrices].includes(tensor.bytes / Float32Array.BYTES_PER_ELEMENT));
  const fits =
    outer.length > 0 &&
    format.codes.some((each) => each === codes.dtype) &&
    format.scales.some((each) => each === scales.dtype) &&
    `${scales.shape}` === `${[...outer, columns / format.blockElements]}` &&
    [multiplier, divisor].every(isTensorScale);
  if (!fits) return undefined;
  const tensorScale = {
    multiplier: multiplier && rangeOf(multiplier),
    divisor: divisor && rangeOf(divisor),
  };
  const saved = {
    name: codes.name,
    ...codes.saved,
    scales: { ...rangeOf(scales), ...tensorScale },
  };
  return { ...codes, dtype, shape: [...outer, columns], saved };
}

const rangeOf = ({ file, offset, bytes }: SourceRange): SourceRange => ({ file, offset, bytes });
