/** Helpers for byte ranges of a source's files. */

import type { SourceRange } from '../checkpoint/checkpoint.ts';

export const endOf = ({ offset, bytes }: SourceRange): number => offset + bytes;

export function totalBytes(parts: readonly { readonly bytes: number }[]): number {
  return parts.reduce((sum, { bytes }) => sum + bytes, 0);
}

export function contains(outer: SourceRange, inner: SourceRange): boolean {
  return outer.file === inner.file && outer.offset <= inner.offset && endOf(inner) <= endOf(outer);
}

/** Orders ranges by file, and then by offset. */
export function compareRanges(a: SourceRange, b: SourceRange): number {
  if (a.file === b.file) return a.offset - b.offset;
  return a.file < b.file ? -1 : 1;
}

/** Sorts the ranges, and joins those that overlap. The others are returned as they are. */
export function mergeOverlapping(ranges: readonly SourceRange[]): SourceRange[] {
  return merge(ranges, (last, offset) => offset < endOf(last));
}

/** Also joins those that only touch. */
export function mergeAdjacent(ranges: readonly SourceRange[]): SourceRange[] {
  return merge(ranges, (last, offset) => offset <= endOf(last));
}

function merge(
  ranges: readonly SourceRange[],
  continues: (last: SourceRange, offset: number) => boolean,
): SourceRange[] {
  const merged: SourceRange[] = [];
  for (const range of ranges.toSorted(compareRanges)) {
    const last = merged.at(-1);
    if (last?.file === range.file && continues(last, range.offset)) {
      const bytes = Math.max(last.bytes, endOf(range) - last.offset);
      merged[merged.length - 1] = { file: last.file, offset: last.offset, bytes };
    } else if (range.bytes > 0) merged.push(range);
  }
  return merged;
}
