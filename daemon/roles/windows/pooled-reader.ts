/**
 * Lets the coordinator read weights that other machines keep, so that any machine can still run any layer.
 *
 *   range ──▶ its fragments, from their keeper or else from the hub ──▶ compared with the digests that the keeper hashed
 */

import { FRAGMENT_BYTES, type RunId } from '../../../proto/peer/peer-messages.ts';
import { differsFromEarlier } from '../../../proto/source-changed.ts';
import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { FilePiece } from '../../core/plan/file-segments.ts';
import { contains, endOf } from '../../core/run/byte-ranges.ts';
import type { Segment } from '../../core/run/segments.ts';
import type {
  ConnectedPeer,
  Kernels,
  Network,
  PartialFiles,
  PooledWeights,
  RemoteFiles,
  Source,
} from '../../ports/index.ts';
import type { Homes } from '../pass/homes.ts';
import { fragmentKey } from '../proof/fragment-digests.ts';
import { pullSlice } from '../proof/fragment-slices.ts';

export interface HashedPiece extends FilePiece {
  readonly fragments: readonly Uint8Array[];
}

/** The whole fragments that contain a range, which is their bytes [start, end). */
interface Cover extends HashedPiece {
  readonly start: number;
  readonly end: number;
}

// A larger part of a fragment saves too little traffic to be worth hashing twice.
const SLICE_SHARE_MAX = 0.5;

interface ReaderParts {
  readonly source: Source;
  readonly remote: RemoteFiles;
  readonly partial: PartialFiles;
  readonly openFolder: () => Promise<RunId>;
  readonly homes: Pick<Homes, 'findKeeper'>;
  readonly network: Pick<Network, 'pull'>;
  readonly hasher: Pick<Kernels, 'sha256'>;
  readonly sha256: Sha256;
  readonly drain: AbortSignal;
}

export class PooledReader implements PooledWeights {
  /** The run must read its weights through this source. */
  readonly source: Source;
  /** The segments whose keepers could not return them, so that they were read from the hub. */
  readonly unreadable = new Map<Segment, ConnectedPeer>();
  readonly #parts: ReaderParts;
  readonly #pieces = new Map<Segment, readonly HashedPiece[]>();
  readonly #copies = new Map<Segment, Promise<void>>();
  /** The copies that are complete. */
  readonly #copied = new Set<Segment>();
  #copying = new AbortController();

  constructor(parts: ReaderParts) {
    const { source, remote, partial } = parts;
    this.#parts = parts;
    this.source = {
      named: source.named,
      remote,
      partial,
      pooled: this,
      read: (...range) => this.#read(...range),
      list: () => source.list(),
      digest: (...file) => source.digest(...file),
      path: source.path?.bind(source),
      checkUnchanged: (file) => source.checkUnchanged(file),
      close: () => source.close(),
    };
  }

  add(segment: Segment, pieces: readonly HashedPiece[]): void {
    this.#pieces.set(segment, pieces);
  }

  forget(segment: Segment): void {
    this.#pieces.delete(segment);
  }

  /** Returns undefined unless the segment's keeper has hashed it for this process. */
  findPieces(segment: Segment): readonly HashedPiece[] | undefined {
    return this.#pieces.get(segment);
  }

  findFragments(range: SourceRange): readonly Uint8Array[] | undefined {
    const segment = this.#findSegment(range);
    const pieces = segment && this.#pieces.get(segment);
    return pieces?.find((piece) => piece.offset === range.offset && piece.bytes === range.bytes)
      ?.fragments;
  }

  async copyHere(range: SourceRange): Promise<void> {
    const { partial, drain } = this.#parts;
    const segment = this.#findSegment(range);
    if (segment === undefined) return;
    if (!this.#copies.has(segment)) {
      const signal = AbortSignal.any([drain, this.#copying.signal]);
      this.#copies.set(segment, partial.copySegment(segment, this.source, signal));
    }
    await this.#copies.get(segment);
    this.#copied.add(segment);
  }

  /** Call it when a window has ended. */
  async dropCopies(): Promise<void> {
    this.#copying.abort();
    for (const [segment, copying] of this.#copies) {
      await copying.catch(() => undefined);
      this.#copied.delete(segment);
      await this.#parts.partial.deleteSegment(segment);
    }
    this.#copies.clear();
    this.#copying = new AbortController();
  }

  #findSegment(range: SourceRange): Segment | undefined {
    for (const segment of this.#pieces.keys()) if (contains(segment, range)) return segment;
    return undefined;
  }

  async #read(file: string, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void> {
    const { source, homes, drain } = this.#parts;
    const range = { file, offset, bytes: into.length };
    const segment = this.#findSegment(range);
    if (segment === undefined || this.#copied.has(segment))
      return await source.read(file, offset, into, signal);
    for (const piece of this.#pieces.get(segment) ?? []) {
      const [start, end] = [Math.max(offset, piece.offset), Math.min(endOf(range), endOf(piece))];
      if (start >= end) continue;
      const cover = coverRange(piece, start, end);
      const keeper = homes.findKeeper(segment.layer);
      const pulling = keeper && this.#pull(keeper.peer, piece, cover, signal ?? drain);
      const pulled = await pulling?.catch(() => undefined);
      const bytes = pulled ?? (await this.#download(cover, signal ?? drain));
      if (keeper && pulled === undefined) this.unreadable.set(segment, keeper);
      into.set(bytes, start - offset);
    }
  }

  /** @throws if the keeper no longer has these bytes */
  async #pull(keeper: ConnectedPeer['peer'], piece: FilePiece, cover: Cover, signal: AbortSignal) {
    const { network, openFolder, sha256 } = this.#parts;
    const { bytes, fragments, start, end } = cover;
    const [run, key] = [await openFolder(), Uint8Array.fromHex(fragmentKey(sha256, piece))];
    const offset = cover.offset - piece.offset;
    const [fragmentDigest] = fragments;
    if (fragmentDigest && fragments.length === 1 && end - start <= SLICE_SHARE_MAX * bytes) {
      const slice = {
        run,
        key,
        fragmentOffset: offset,
        fragmentBytes: bytes,
        fragmentDigest,
        start,
      };
      return await pullSlice(this.#parts, keeper, slice, end - start, signal);
    }
    const into = new Uint8Array(bytes);
    const blob = { kind: 'stored', run, key, offset, bytes } as const;
    await network.pull([keeper], blob, into, { digests: fragments, signal });
    return into.subarray(start, end);
  }

  async #download({ file, offset, bytes, fragments, start, end }: Cover, signal: AbortSignal) {
    const { remote, hasher } = this.#parts;
    signal.throwIfAborted();
    const into = new Uint8Array(bytes);
    await remote.readUnverified(file, offset, into, signal);
    for (const [at, fragment] of fragments.entries()) {
      const found = await hasher.sha256(
        into.subarray(at * FRAGMENT_BYTES, (at + 1) * FRAGMENT_BYTES),
      );
      if (found.toHex() !== fragment.toHex()) throw differsFromEarlier({ file, offset, bytes });
    }
    return into.subarray(start, end);
  }
}

/** `start` and `end` are offsets in the piece's file. */
function coverRange(piece: HashedPiece, start: number, end: number): Cover {
  const first = Math.floor((start - piece.offset) / FRAGMENT_BYTES);
  const fragments = piece.fragments.slice(first, Math.ceil((end - piece.offset) / FRAGMENT_BYTES));
  const offset = piece.offset + first * FRAGMENT_BYTES;
  const bytes = Math.min(fragments.length * FRAGMENT_BYTES, endOf(piece) - offset);
  return { ...piece, offset, bytes, fragments, start: start - offset, end: end - offset };
}
