/**
 * Computes the SHA-256 of each fragment of the coordinator's source.
 *
 *   piece of a file ──▶ SHA-256 of each of its fragments, read once
 */

import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { type FilePiece, pieceKey } from '../../core/plan/file-segments.ts';
import type { Kernels, Source } from '../../ports/index.ts';
import { Semaphore } from '../../util/semaphore.ts';

// Enough to read some fragments while others are hashed.
const FRAGMENTS_AT_ONCE = 8;

export class FragmentDigests {
  readonly #source: Pick<Source, 'read' | 'pooled'>;
  readonly #kernels: Pick<Kernels, 'sha256'>;
  readonly #known = new Map<string, Promise<Uint8Array[]>>();
  readonly #turns = new Semaphore(FRAGMENTS_AT_ONCE);
  readonly #buffers: Uint8Array[] = [];

  constructor(source: Pick<Source, 'read' | 'pooled'>, kernels: Pick<Kernels, 'sha256'>) {
    this.#source = source;
    this.#kernels = kernels;
  }

  of(piece: FilePiece): Promise<Uint8Array[]> {
    const pooled = this.#source.pooled?.findFragments(piece);
    if (pooled !== undefined) return Promise.resolve([...pooled]);
    const key = pieceKey(piece);
    return this.#known.getOrInsertComputed(key, () =>
      Promise.all(
        Array.from({ length: Math.ceil(piece.bytes / FRAGMENT_BYTES) }, (_, index) =>
          this.#hash(piece, index * FRAGMENT_BYTES),
        ),
      ),
    );
  }

  async #hash({ file, offset, bytes }: FilePiece, at: number): Promise<Uint8Array> {
    const release = await this.#turns.take(1);
    const buffer = this.#buffers.pop() ?? new Uint8Array(FRAGMENT_BYTES);
    try {
      const fragment = buffer.subarray(0, bytes - at);
      await this.#source.read(file, offset + at, fragment);
      return await this.#kernels.sha256(fragment);
    } finally {
      this.#buffers.push(buffer);
      release();
    }
  }
}

/** The name of a piece in the store, the same for every run of the same source. */
export function fragmentKey(sha256: Sha256, piece: Omit<FilePiece, 'file'>): string {
  return sha256(new TextEncoder().encode(pieceKey(piece))).toHex();
}
