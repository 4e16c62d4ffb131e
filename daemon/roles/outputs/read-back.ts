/**
 * Verifies an output from its first byte to its last, once, while it grows.
 *
 *   pieces that are durable ──▶ advance ──▶ wrong pieces, SHA-256 of all
 *
 * Extents that this process has made have a checksum as well as their digest. It finds disk errors in a tenth
 * of the time. Read next: assembler.ts.
 */

import type { OutputExtentIndex } from '../../core/plan/extent-list.ts';
import { BATCH_BYTES } from '../../core/release/verify/pieces.ts';
import type { OutputFile } from '../../ports/index.ts';

/** Bytes that are verified together: the header, an extent, or the padding after one. */
export interface Piece {
  readonly offset: number;
  readonly bytes: number;
  /** The index of the extent; header and padding have none. */
  readonly extent?: OutputExtentIndex;
}

/** What the bytes must match: a SHA-256, or a checksum. */
export interface Expected {
  readonly kind: 'digest' | 'sum';
  readonly value: Uint8Array | undefined;
}

interface Advancing {
  /** Whether the piece can be read yet. */
  readonly isThere: (piece: Piece) => boolean;
  /** Called with the number of bytes that were read since the last call. */
  readonly onBytes?: (bytes: number) => void;
  readonly signal: AbortSignal;
}

export class ReadBack {
  readonly #file: Pick<OutputFile, 'hash'>;
  readonly #pieces: readonly Piece[];
  readonly #expect: (piece: Piece) => Expected;
  /** Pieces that did not match. */
  readonly wrong: Piece[] = [];
  /** Bytes read so far. */
  bytes = 0;
  /** SHA-256 of the bytes read so far. */
  digest: Uint8Array | undefined;
  #chain: Uint8Array | undefined;
  #next = 0;

  /** @param pieces all of the file, without gaps */
  constructor(
    file: Pick<OutputFile, 'hash'>,
    pieces: Iterable<Piece>,
    expect: (piece: Piece) => Expected,
  ) {
    this.#file = file;
    this.#pieces = [...pieces];
    this.#expect = expect;
  }

  /** Reads up to the first piece that is not durable; one call at a time. */
  async advance({ isThere, onBytes, signal }: Advancing): Promise<void> {
    for (;;) {
      signal.throwIfAborted();
      const batch = this.#batch(isThere);
      if (batch.length === 0) return;
      const expected = batch.map((piece) => this.#expect(piece));
      const sizes = batch.map(({ bytes }) => bytes);
      const sums = expected.map(({ kind }) => kind === 'sum');
      const found = await this.#file.hash(this.bytes, sizes, this.#chain, signal, sums);
      const isRight = (index: number): boolean =>
        equal(found.pieces[index], expected[index]?.value);
      this.wrong.push(...batch.filter((_, index) => !isRight(index)));
      this.#chain = found.chain;
      this.digest = found.digest.slice();
      this.#next += batch.length;
      const bytes = sizes.reduce((sum, size) => sum + size, 0);
      this.bytes += bytes;
      onBytes?.(bytes);
    }
  }

  /** The pieces of the next read: few enough for steady progress and a quick abort. */
  #batch(isThere: (piece: Piece) => boolean): Piece[] {
    const batch: Piece[] = [];
    let bytes = 0;
    for (let index = this.#next; ; index++) {
      const piece = this.#pieces[index];
      if (piece === undefined || !isThere(piece)) return batch;
      const isFull = bytes + piece.bytes > BATCH_BYTES || batch.length === BATCH_PIECES_MAX;
      if (batch.length > 0 && isFull) return batch;
      batch.push(piece);
      bytes += piece.bytes;
    }
  }
}

// Small extents make many pieces, whose digests are in memory until they are compared.
const BATCH_PIECES_MAX = 4096;

// Enough to amortize a call, and few enough that the threads share a tensor.
const JOINED_BYTES_MAX = 4 * 1024 * 1024;

/** Groups pieces that follow each other in the file, so that one read takes several small ones. */
export function joinAdjacent<Each extends Piece>(pieces: readonly Each[]): Each[][] {
  const groups: Each[][] = [];
  let start = 0;
  let end = -1;
  for (const piece of pieces) {
    const { offset, bytes } = piece;
    const isFull =
      offset + bytes - start > JOINED_BYTES_MAX || groups.at(-1)?.length === BATCH_PIECES_MAX;
    if (offset !== end || isFull) {
      groups.push([]);
      start = offset;
    }
    groups.at(-1)?.push(piece);
    end = offset + bytes;
  }
  return groups;
}

export function equal(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  if (a === undefined || a.length !== b?.length) return false;
  for (let at = 0; at < a.length; at++) if (a[at] !== b[at]) return false;
  return true;
}
