/**
 * Computes the SHA-256 of each fragment of the coordinator's source.
 *
 *   piece of a file ──▶ SHA-256 of each of its fragments, read once
 */

import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import { type FilePiece, pieceKey } from '../../core/plan/file-segments.ts';
import type { Kernels, Source } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';

export class FragmentDigests {
  readonly #source: Pick<Source, 'read'>;
  readonly #kernels: Pick<Kernels, 'sha256'>;
  readonly #known = new Map<string, Promise<Uint8Array[]>>();
  /** Reads one piece at a time, fragment by fragment. */
  readonly #hashing = new Mutex();
  readonly #buffer = new Uint8Array(FRAGMENT_BYTES);

  constructor(source: Pick<Source, 'read'>, kernels: Pick<Kernels, 'sha256'>) {
    this.#source = source;
    this.#kernels = kernels;
  }

  of(piece: FilePiece): Promise<Uint8Array[]> {
    const key = pieceKey(piece);
    const known = this.#known.get(key);
    if (known !== undefined) return known;
    const digests = this.#hashing.run(() => this.#hash(piece));
    this.#known.set(key, digests);
    return digests;
  }

  async #hash({ file, offset, bytes }: FilePiece): Promise<Uint8Array[]> {
    const digests: Uint8Array[] = [];
    for (let at = 0; at < bytes; at += FRAGMENT_BYTES) {
      const fragment = this.#buffer.subarray(0, Math.min(FRAGMENT_BYTES, bytes - at));
      await this.#source.read(file, offset + at, fragment);
      digests.push(await this.#kernels.sha256(fragment));
    }
    return digests;
  }
}

/** The name of a piece in the store, the same for every run of the same source. */
export function fragmentKey(sha256: Sha256, piece: Omit<FilePiece, 'file'>): string {
  return hex(sha256(new TextEncoder().encode(pieceKey(piece))));
}
