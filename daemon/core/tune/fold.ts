/**
 * Multiplies the scales of blocks by their factors. Types and sizes stay.
 *
 *   factors of each weight ──▶ factorsByTensor ──▶ foldBlocks, in place on the bytes of a tensor
 */

import { halfScales } from '../gguf/block-scales.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import type { TensorName, Weight } from '../models/forward.ts';

/** BF16 has too few digits, MXFP4 only powers of two, and NVFP4 scales of 8 bits. */
export function holdsFactor(type: BlockTypeName): boolean {
  return type === 'F32' || type === 'F16' || type === 'IQ1_M' || halfScales[type] !== undefined;
}

/** A joined weight has the rows of each expert from one tensor, then those from the other. */
export function factorsByTensor(
  ranges: readonly { readonly weight: Weight; readonly start: number; readonly count: number }[],
  all: Float32Array,
): Map<TensorName, Float32Array> {
  const entries = ranges.flatMap(({ weight, start, count }): [TensorName, Float32Array][] => {
    const own = all.subarray(start, start + count);
    if (weight.joined === undefined) return [[weight.tensor, own]];
    const [, bothRows = 0] = weight.shape;
    const isFirst = (at: number): boolean => at % bothRows < bothRows / 2;
    return [
      [weight.tensor, own.filter((_, at) => isFirst(at))],
      [weight.joined, own.filter((_, at) => !isFirst(at))],
    ];
  });
  return new Map(entries);
}

export interface FoldedTensor {
  readonly type: BlockTypeName;
  readonly bytes: number;
  /** Each has an equal share of the blocks, in their order. */
  readonly factors: Float32Array;
}

/** @param blocks whole ones of the tensor, from block `first` on */
export function foldBlocks(tensor: FoldedTensor, first: number, blocks: Uint8Array): void {
  const { type, factors } = tensor;
  const { blockBytes } = blockTypes[type];
  const blocksPerFactor = tensor.bytes / blockBytes / factors.length;
  const view = new DataView(blocks.buffer, blocks.byteOffset, blocks.length);
  const halves = type === 'F16' ? [0] : (halfScales[type] ?? []);
  for (let at = 0, block = first; at < blocks.length; at += blockBytes, block++) {
    const factor = factors[Math.floor(block / blocksPerFactor)] ?? 1;
    if (type === 'F32') view.setFloat32(at, view.getFloat32(at, true) * factor, true);
    if (type === 'IQ1_M') foldNibbles(view, at + IQ1_M_SCALES, factor);
    for (const half of halves) {
      view.setUint16(at + half, scaleHalf(view.getUint16(at + half, true), factor), true);
    }
  }
}

// Its f16 is in the top nibbles of the four words from here on, the lowest first.
const IQ1_M_SCALES = 48;

function foldNibbles(view: DataView, at: number, factor: number): void {
  const topByte = (word: number): number => at + 2 * word + 1;
  let half = 0;
  for (let word = 0; word < 4; word++) half |= (view.getUint8(topByte(word)) >> 4) << (4 * word);
  half = scaleHalf(half, factor);
  for (let word = 0; word < 4; word++) {
    const nibble = (half >> (4 * word)) & 0xf;
    view.setUint8(topByte(word), (view.getUint8(topByte(word)) & 0xf) | (nibble << 4));
  }
}

const HALF_FINITE_MAX = 0x7bff;
// Adding it leaves no digits after the point, so the sum is rounded to nearest even.
const WHOLE = 4503599627370496;

/** The bits of an f16 times a factor from 0.5 to 2: rounded once, to nearest even, and never to infinity. */
export function scaleHalf(bits: number, factor: number): number {
  const magnitude = bits & 0x7fff;
  if (magnitude > HALF_FINITE_MAX) return bits;
  const from = Math.max(0, (magnitude >> 10) - 1);
  // In units of the smallest subnormal number; the product is exact.
  const units = (magnitude - (from << 10)) * (1 << from) * factor;
  const to = Math.max(0, 31 - Math.clz32(units / 1024));
  const scaled = (to << 10) + (units / (1 << to) + WHOLE - WHOLE);
  return (bits & 0x8000) | Math.min(scaled, HALF_FINITE_MAX);
}
