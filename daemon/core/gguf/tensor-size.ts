/**
 * Computes a tensor's elements and bytes from its shape and type, with overflow checks.
 *
 * Reader and writer share it. Public attacks on GGUF readers used products of dimensions, row sizes and
 * paddings that overflow; here a size that is not exact is rejected.
 */

import { type BlockTypeName, blockTypes } from './block-types.ts';
import { DIMENSIONS_MAX, times } from './limits.ts';

type TensorSize =
  | { readonly ok: true; readonly elements: number; readonly bytes: number }
  | { readonly ok: false; readonly why: string };

/** Elements and bytes of a tensor, without padding; the shape is fastest first. */
export function tensorSize(shape: readonly number[], type: BlockTypeName): TensorSize {
  const { blockElements, blockBytes } = blockTypes[type];
  const [columns] = shape;
  if (columns === undefined || shape.length > DIMENSIONS_MAX) {
    return { ok: false, why: `${shape.length} dimensions instead of 1 to ${DIMENSIONS_MAX}` };
  }
  let elements: number | undefined = 1;
  for (const dimension of shape) {
    if (!Number.isSafeInteger(dimension) || dimension < 1) {
      return { ok: false, why: `a dimension of ${dimension}` };
    }
    elements = times(elements, dimension);
    if (elements === undefined) return { ok: false, why: '2^53 or more elements' };
  }
  if (columns % blockElements !== 0) {
    const why = `rows of ${columns} elements do not divide into ${type} blocks of ${blockElements}`;
    return { ok: false, why };
  }
  const bytes = times(elements / blockElements, blockBytes);
  return bytes === undefined
    ? { ok: false, why: '2^53 or more bytes' }
    : { ok: true, elements, bytes };
}

/** The dimensions as llama.cpp writes them: without trailing 1s, except for a single number. */
export function withoutLastOnes(shape: readonly number[]): readonly number[] {
  return shape.slice(0, Math.max(1, shape.findLastIndex((elements) => elements !== 1) + 1));
}
