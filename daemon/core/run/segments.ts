/**
 * Cuts the files of a streamed source into segments, the ranges that are downloaded, hashed and deleted as a whole.
 *
 *   ranges of the windows ──▶ cutSegments ──▶ every byte of each file once, in order  (read next: sweep-plan.ts)
 *
 * No tensor is cut, so a pass can map its weights from the segments. No two layers share one, so each can have its own home.
 */

import type { SourceFile, SourceRange } from '../checkpoint/checkpoint.ts';
import { ROW_GROUP_BYTES_MAX } from '../models/row-groups.ts';
import { contains, endOf } from './byte-ranges.ts';
import type { WindowRange } from './windows.ts';
import { type LayerWindow, largestWindowBytes } from './windows.ts';

export interface Segment extends WindowRange {
  /** The windows that read it. Headers and unused tensors have none, and are only hashed. */
  readonly readers: ReadonlySet<LayerWindow>;
}

export type SegmentsByFile = ReadonlyMap<string, readonly Segment[]>;

interface Read extends WindowRange {
  readonly window: LayerWindow;
}

interface GrowingSegment extends Segment {
  bytes: number;
  layer?: number | undefined;
  readonly readers: Set<LayerWindow>;
}

// Padding between tensors is not worth a request of its own.
const PADDING_BYTES_MAX = 4096;
// Unread bytes take space only while they are hashed, so they come in small segments.
const UNREAD = { windowShare: 1 / 4, bytesMin: 2 ** 20 };

/** Leaves out the files that no window reads. */
export function cutSegments(
  windows: readonly LayerWindow[],
  files: readonly SourceFile[],
): SegmentsByFile {
  const reads = new Map(files.map(({ file }): [string, Read[]] => [file, []]));
  for (const window of windows) {
    for (const range of window.ranges) reads.get(range.file)?.push({ ...range, window });
  }
  const shareBytes = Math.floor(UNREAD.windowShare * largestWindowBytes(windows));
  const unreadBytesMax = Math.max(UNREAD.bytesMin, shareBytes);
  const segments = new Map<string, Segment[]>();
  for (const file of files) {
    const own = reads.get(file.file) ?? [];
    if (own.length > 0) segments.set(file.file, cutFile(file, groupReads(own), unreadBytesMax));
  }
  return segments;
}

/**
 * Cuts a segment as a worker stores it: into the pieces that passes and tasks ask for, and the gaps between them.
 * @param wanted in file order; one that overlaps an earlier one is left out
 */
export function cutIntoPieces(segment: SourceRange, wanted: readonly SourceRange[]): SourceRange[] {
  const pieces: SourceRange[] = [];
  let offset = segment.offset;
  const add = (bytes: number): void => {
    pieces.push({ file: segment.file, offset, bytes });
    offset += bytes;
  };
  const fillUpTo = (end: number): void => {
    while (offset < end) add(Math.min(ROW_GROUP_BYTES_MAX, end - offset));
  };
  for (const piece of wanted) {
    if (piece.offset < offset || !contains(segment, piece)) continue;
    fillUpTo(piece.offset);
    add(piece.bytes);
  }
  fillUpTo(endOf(segment));
  return pieces;
}

/** Ranges that overlap, as those of tied embeddings do, are one segment for all their readers. */
function groupReads(reads: readonly Read[]): GrowingSegment[] {
  const groups: GrowingSegment[] = [];
  for (const { window, ...range } of reads.toSorted((a, b) => a.offset - b.offset)) {
    const last = groups.at(-1);
    if (last !== undefined && range.offset < endOf(last)) {
      last.bytes = Math.max(last.bytes, endOf(range) - last.offset);
      last.readers.add(window);
      last.layer = undefined;
    } else groups.push({ ...range, readers: new Set([window]) });
  }
  return groups;
}

function cutFile(
  { file, bytes: fileBytes }: SourceFile,
  groups: readonly GrowingSegment[],
  unreadBytesMax: number,
): Segment[] {
  const segments: GrowingSegment[] = [];
  const fillUpTo = (end: number): void => {
    const last = segments.at(-1);
    if (last && end - endOf(last) <= PADDING_BYTES_MAX) last.bytes = end - last.offset;
    for (let offset = last ? endOf(last) : 0; offset < end; offset += unreadBytesMax) {
      const bytes = Math.min(unreadBytesMax, end - offset);
      segments.push({ file, offset, bytes, readers: new Set() });
    }
  };
  for (const group of groups) {
    fillUpTo(group.offset);
    const last = segments.at(-1);
    if (last && last.layer === group.layer && hasSameReaders(last, group))
      last.bytes += group.bytes;
    else segments.push(group);
  }
  fillUpTo(fileBytes);
  return segments;
}

function hasSameReaders({ readers: some }: Segment, { readers: others }: Segment): boolean {
  return some.size === others.size && [...some].every((window) => others.has(window));
}
