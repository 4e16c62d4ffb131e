/**
 * Reads a file once from its first byte to its last, for the SHA-256 of each piece
 * and of the whole.
 *
 *   pieces in order ──▶ batches for one read ──▶ OutputFile.hash ──▶ SHA-256 of the whole
 */

import { BATCH_BYTES, batchesOf } from '../../core/release/verify/pieces.ts';
import type { OutputFile } from '../../ports/index.ts';

interface Context<Piece> {
  /** Gets each batch of pieces, with their SHA-256. */
  readonly onPieces?: (pieces: readonly Piece[], digests: readonly Uint8Array[]) => void;
  /** Whether `onPieces` uses the SHA-256 of this piece. Other pieces get a checksum, which costs far less. */
  readonly needsDigest?: (piece: Piece) => boolean;
  /** Called with the number of bytes that were read since the last call. */
  readonly onBytes: (bytes: number) => void;
  readonly signal: AbortSignal;
}

/**
 * @param pieces all of the file, without gaps
 * @returns the SHA-256 of the whole
 */
export async function hashPieces<Piece extends { readonly bytes: number }>(
  file: Pick<OutputFile, 'hash'>,
  pieces: Iterable<Piece>,
  { onPieces, needsDigest = () => onPieces !== undefined, onBytes, signal }: Context<Piece>,
): Promise<Uint8Array> {
  let chain: Uint8Array | undefined;
  let digest: Uint8Array | undefined;
  let offset = 0;
  for (const batch of batchesOf(pieces)) {
    signal.throwIfAborted();
    const sizes = batch.map(({ bytes }) => bytes);
    const sums = batch.map((piece) => !needsDigest(piece));
    const found = await file.hash(offset, sizes, chain, signal, sums);
    onPieces?.(batch, found.pieces);
    ({ chain } = found);
    digest = found.digest.slice();
    const bytes = sizes.reduce((sum, size) => sum + size, 0);
    offset += bytes;
    onBytes(bytes);
  }
  return digest ?? (await file.hash(0, [], undefined, signal)).digest;
}

/** Equal pieces for a file of which only the whole matters. */
export function* evenPieces(bytes: number): Generator<{ offset: number; bytes: number }> {
  for (let offset = 0; offset < bytes; offset += BATCH_BYTES) {
    yield { offset, bytes: Math.min(BATCH_BYTES, bytes - offset) };
  }
}
