/**
 * Checks that the scales of blocks are finite numbers.
 *
 *   bytes of whole blocks ──▶ firstBadBlock ──▶ its index, or undefined if all are finite
 *
 * Copied blocks pass through no kernel. A scale that is infinite or NaN is the
 * only sign of damage that every type can show. The layouts are in docs/internals/quantization.md.
 */

import { type BlockTypeName, blockTypes } from './block-types.ts';

/** Bits of one byte of a block. */
type Bits = readonly [byte: number, mask: number];
/** A scale that is not finite has all of these bits set. */
type Scale = readonly Bits[];

// An f16 is infinite or NaN if all bits of its exponent are set, whatever its sign.
const half = (at: number): Scale => [[at + 1, 0x7c]];

/** The offsets of a block's f16 scales. Multiplying all of them by a factor multiplies its numbers by it. */
export const halfScales: Readonly<Partial<Record<BlockTypeName, readonly number[]>>> = {
  Q4_0: [0],
  Q4_1: [0, 2],
  Q5_0: [0],
  Q5_1: [0, 2],
  Q8_0: [0],
  Q2_K: [80, 82],
  Q3_K: [108],
  Q4_K: [0, 2],
  Q5_K: [0, 2],
  Q6_K: [208],
  IQ2_XXS: [0],
  IQ2_XS: [0],
  IQ2_S: [0],
  IQ3_XXS: [0],
  IQ3_S: [0],
  IQ1_S: [0],
  IQ4_NL: [0],
  IQ4_XS: [0],
  TQ1_0: [52],
  TQ2_0: [64],
  Q1_0: [0],
  Q2_0: [0],
};

const otherScales: Readonly<Partial<Record<BlockTypeName, readonly Scale[]>>> = {
  // The bits of its f16 are in the upper nibbles of four words: the exponent in the last two.
  IQ1_M: [
    [
      [53, 0xc0],
      [55, 0x70],
    ],
  ],
  // A power of two, whose largest exponent means NaN.
  MXFP4: [[[0, 0xff]]],
};

/** The first block of `bytes`, which are whole blocks of `type`, with a scale that is not finite. */
export function firstBadBlock(type: BlockTypeName, bytes: Uint8Array): number | undefined {
  const { blockBytes } = blockTypes[type];
  const scales = halfScales[type]?.map(half) ?? otherScales[type] ?? [];
  const found = scales.flatMap((scale) => firstWith(scale, blockBytes, bytes) ?? []);
  return found.length > 0 ? Math.min(...found) : undefined;
}

function firstWith([first, ...others]: Scale, step: number, bytes: Uint8Array): number | undefined {
  if (first === undefined) return undefined;
  const [byte, mask] = first;
  for (let block = 0; block + byte < bytes.length; block += step) {
    if (((bytes[block + byte] ?? 0) & mask) !== mask) continue;
    if (others.every(([at, bits]) => ((bytes[block + at] ?? 0) & bits) === bits)) {
      return block / step;
    }
  }
  return undefined;
}
