/**
 * Pulls pieces of a source from other machines, and stores them on this one's disk.
 *
 *   piece ──▶ own store, compared with its fragments, else pulled into it        pieces ──▶ PieceQueue
 *
 * Read next: run-lease.ts (for quantizing), pulled-weights.ts and fetched-weights.ts (for measuring).
 */

import {
  FRAGMENT_BYTES,
  type PeerId,
  type RunId,
  type SourcePiece,
} from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { FilePiece } from '../../core/plan/file-segments.ts';
import { pieceKey } from '../../core/plan/file-segments.ts';
import type { Clock, FragmentStore, Kernels, Network } from '../../ports/index.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { fragmentKey } from '../proof/fragment-digests.ts';
import { retry } from '../shared/retry.ts';

export interface PullPorts {
  readonly network: Pick<Network, 'pull'>;
  readonly clock: Pick<Clock, 'after'>;
}

export interface PiecePorts extends PullPorts {
  readonly store: FragmentStore;
  readonly kernels: Pick<Kernels, 'sha256' | 'checksum'>;
  readonly sha256: Sha256;
}

/** The run of a piece, and the machines to ask for it, the best first. */
export interface From {
  readonly run: RunId;
  readonly sources: readonly PeerId[];
}

/** Without fragments if they are unknown. */
type Piece = Omit<SourcePiece, 'file'>;

// While some pieces are checked and written, others arrive.
export const PIECES_AT_A_TIME = 6;

/** Fetches layers in the order of the requests, so that the first can run early. The link does not pause between two. */
export class PieceQueue {
  readonly #lanes = new Semaphore(PIECES_AT_A_TIME);

  /** @param provide gets a buffer of the piece's length, which is used again afterwards */
  async provideAll<Piece extends FilePiece>(
    pieces: readonly Piece[],
    provide: (piece: Piece, into: Uint8Array) => Promise<void>,
  ): Promise<void> {
    // Gate and up of gpt-oss are the same pieces, which two lanes would fetch at once.
    const waiting = [...new Map(pieces.map((piece) => [pieceKey(piece), piece])).values()];
    const most = waiting.reduce((bytes, piece) => Math.max(bytes, piece.bytes), 0);
    const lane = async (): Promise<void> => {
      const release = await this.#lanes.take(1);
      try {
        // One buffer for all pieces: new ones would keep the garbage collector busy.
        const buffer = new Uint8Array(waiting.length === 0 ? 0 : most);
        for (let piece = waiting.shift(); piece !== undefined; piece = waiting.shift()) {
          await provide(piece, buffer.subarray(0, piece.bytes));
        }
      } finally {
        release();
      }
    };
    await Promise.all(Array.from({ length: Math.min(PIECES_AT_A_TIME, waiting.length) }, lane));
  }
}

export async function pullPiece(
  { network, clock }: PullPorts,
  { run, sources }: From,
  { fileDigest, offset, bytes, fragments }: Piece,
  into: Uint8Array,
  signal: AbortSignal,
): Promise<void> {
  const blob = { kind: 'source', run, fileDigest, offset, bytes } as const;
  const digests = fragments.length > 0 ? { digests: fragments } : {};
  await retry(() => network.pull(sources, blob, into, { ...digests, signal }), clock, signal);
}

/** Reads a piece from this machine's store, else pulls it. Returns whether it was pulled. */
export async function takePiece(
  ports: PiecePorts,
  from: From,
  piece: Piece,
  into: Uint8Array,
  signal: AbortSignal,
  folder: RunId = from.run,
): Promise<boolean> {
  if (await readStored(ports, folder, piece, into)) return false;
  await pullPiece(ports, from, piece, into, signal);
  return true;
}

/** @returns false unless the stored piece matches its fragments: a crash may have torn it, or the disk changed it */
export async function readStored(
  { store, kernels, sha256 }: PiecePorts,
  folder: RunId,
  piece: Piece,
  into: Uint8Array,
): Promise<boolean> {
  const isRight = async (fragment: Uint8Array, index: number): Promise<boolean> => {
    const part = into.subarray(index * FRAGMENT_BYTES, (index + 1) * FRAGMENT_BYTES);
    return (await kernels.sha256(part)).toHex() === fragment.toHex();
  };
  const isHere = await store.read(folder, fragmentKey(sha256, piece), into);
  return isHere && (await Promise.all(piece.fragments.map(isRight))).every(Boolean);
}
