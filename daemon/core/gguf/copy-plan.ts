/**
 * Plans a GGUF made of tensors from other GGUFs: which bytes are copied where.
 *
 *   metadata + tensors with their files ──▶ planCopy ──▶ CopiedFile  (read next: roles/runs/copy-gguf.ts)
 *
 * Only the header is new; the bytes of a tensor are the same in every file.
 */

import { type GgufLayout, layoutGguf, type PlacedTensor } from './layout.ts';
import { ALIGNMENT_DEFAULT } from './limits.ts';
import type { KeyValue } from './metadata.ts';
import type { GgufFile } from './reader.ts';

/** A tensor and the file that has it. */
export interface FoundTensor {
  readonly file: string;
  readonly tensor: PlacedTensor;
}

/** Bytes of a source file, and their offset in the output. */
interface CopyExtent {
  readonly file: string;
  readonly from: number;
  readonly offset: number;
  readonly bytes: number;
}

export interface CopiedFile {
  readonly file: string;
  readonly layout: GgufLayout;
  /** In ascending order of offset; together they are all tensors. */
  readonly extents: readonly CopyExtent[];
}

/** The most bytes copied at a time: few enough to keep several in memory, enough for any disk. */
export const COPY_BYTES_MAX = 8 * 2 ** 20;

/**
 * Lays out the file `file` with these keys and tensors in this order.
 * @throws FaultError QD-32xx for keys or tensors that a GGUF cannot have
 */
export function planCopy(
  file: string,
  metadata: readonly KeyValue[],
  found: readonly FoundTensor[],
): CopiedFile {
  const tensors = found.map(({ tensor }) => tensor);
  const layout = layoutGguf({ metadata, tensors, alignment: alignmentOf(metadata) });
  const extents = layout.tensors.flatMap(({ offset, bytes }, index) => {
    const source = found[index];
    return source === undefined ? [] : cutExtents(source, offset, bytes);
  });
  return { file, layout, extents };
}

function cutExtents({ file, tensor }: FoundTensor, offset: number, bytes: number): CopyExtent[] {
  return Array.from({ length: Math.ceil(bytes / COPY_BYTES_MAX) }, (_, index) => {
    const start = index * COPY_BYTES_MAX;
    return {
      file,
      from: tensor.offset + start,
      offset: offset + start,
      bytes: Math.min(COPY_BYTES_MAX, bytes - start),
    };
  });
}

/** The value of general.alignment, or the default without this key. */
export function alignmentOf(metadata: readonly KeyValue[]): number {
  const stated = metadata.find(({ key }) => key === 'general.alignment')?.value;
  return stated?.type === 'u32' ? stated.value : ALIGNMENT_DEFAULT;
}

/** The keys of a GGUF in their order, each with the bytes of its value. */
export function carriedMetadata({ metadata, encoded }: GgufFile): KeyValue[] {
  return metadata.map((entry, index) => {
    const bytes = encoded[index];
    return bytes === undefined ? entry : { ...entry, encoded: bytes };
  });
}
