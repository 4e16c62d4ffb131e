/**
 * Downloads parts of a repository's files, and stores them on this machine.
 *
 *   piece ──▶ own store, else the hub, else the coordinator ──▶ bytes and their fragments
 *   piece, state of SHA-256 before it ──▶ the state after it, from the stored bytes
 *
 * Nobody knows the right fragments in advance. This machine reports them to the coordinator, which has the
 * file's SHA-256 computed over all pieces before anything is sealed. Read next: source-proof.ts.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import {
  DIGEST_BYTES,
  FRAGMENT_BYTES,
  type RunId,
  type SourceOrigin,
} from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { FilePiece } from '../../core/plan/file-segments.ts';
import type { Clock, FragmentStore, PieceDigests } from '../../ports/index.ts';
import type { MappedPiece } from '../../ports/weight-piece.ts';
import { mapStored } from '../shared/mapped-weights.ts';
import { fragmentKey } from './fragment-digests.ts';

/** Reads ranges of a repository's files at one commit, and stores nothing. */
export interface OriginReader {
  /** @throws FaultError if the hub cannot be reached, refuses, or has another file there */
  read(
    file: Pick<FilePiece, 'file' | 'fileDigest'>,
    offset: number,
    into: Uint8Array,
    signal?: AbortSignal,
  ): Promise<void>;
}

/** @throws FaultError if this machine may not or cannot download from there */
export type OpenOrigin = (origin: SourceOrigin, signal: AbortSignal) => Promise<OriginReader>;

export interface PieceHasher {
  sha256(bytes: Uint8Array): Promise<Uint8Array>;
  /**
   * Digests neighbouring pieces of a file on this machine, each and all; see `OutputFile.hash`.
   * Rejects if the file is missing or too short.
   */
  sha256Pieces(
    job: {
      readonly path: string;
      readonly offset: number;
      readonly pieces: readonly number[];
      readonly chain?: Uint8Array;
    },
    signal?: AbortSignal,
  ): Promise<PieceDigests>;
}

export type PiecePlace = Pick<FilePiece, 'fileDigest' | 'offset' | 'bytes'>;

interface OriginPiecesParts {
  readonly store: FragmentStore;
  readonly hasher: PieceHasher;
  readonly sha256: Sha256;
  readonly clock: Clock;
  readonly openOrigin: OpenOrigin;
  /** A guest has only the hub: no coordinator sends it source bytes. */
  readonly isGuest?: (() => boolean) | undefined;
}

export interface Fetched {
  readonly fragments: readonly Uint8Array[];
  /** Why the piece did not come from the hub. */
  readonly detour?: string;
  /** The error of the disk, if the piece is not stored. */
  readonly unkept?: unknown;
}

export interface ChainLink {
  readonly state: Uint8Array;
  readonly fragments: readonly Uint8Array[];
}

interface OpenedOrigin {
  readonly reader: Promise<OriginReader>;
  failed: { readonly why: string; readonly untilMs: number } | undefined;
}

// A hub that answers does so within this time. Without the limit, a machine without a connection
// would try for a minute.
const OPEN_MS_MAX = 20_000;
// After a failed connection to the hub, a machine asks the coordinator for this long.
const RETRY_MS = 120_000;
// More than one machine works with at a time; the file list of one takes megabytes.
const ORIGINS_MAX = 16;

export class OriginPieces {
  readonly #parts: OriginPiecesParts;
  readonly #origins = new Map<string, OpenedOrigin>();
  /** By path: settles when the piece is no longer on its way. */
  readonly #coming = new Map<string, Promise<unknown>>();

  constructor(parts: OriginPiecesParts) {
    this.#parts = parts;
  }

  /**
   * Fills `into` with the piece.
   * @param detour fetches it another way if this machine cannot reach the hub
   */
  async provide(
    run: RunId,
    origin: SourceOrigin,
    piece: FilePiece,
    into: Uint8Array,
    detour: ((signal: AbortSignal) => Promise<void>) | undefined,
    signal: AbortSignal,
  ): Promise<Fetched> {
    // Two tasks may want one piece at once, as gate and up of gpt-oss do: the second finds it stored.
    const path = this.path(run, piece);
    while (this.#coming.has(path)) await this.#coming.get(path);
    const coming = this.#bring(run, origin, piece, into, detour, signal);
    const forget = (): boolean => this.#coming.delete(path);
    this.#coming.set(path, coming.then(forget, forget));
    return await coming;
  }

  async #bring(
    ...[run, origin, piece, into, detour, signal]: Parameters<OriginPieces['provide']>
  ): Promise<Fetched> {
    const kept = await this.#readKept(run, piece, into);
    if (kept !== undefined) return { fragments: kept };
    const hasDetour = detour !== undefined && this.#parts.isGuest?.() !== true;
    const why = await this.#fetch(origin, piece, into, signal, hasDetour);
    if (why !== undefined) await detour?.(signal);
    const fragments = await this.#fragmentsOf(into);
    const fetched = { fragments, detour: why };
    try {
      await this.#keep(run, piece, into, fragments);
      return fetched;
    } catch (unkept) {
      // If there is no space, whoever continues the chain downloads the piece again.
      await this.forget(run, piece);
      return { ...fetched, unkept };
    }
  }

  /** The name of a piece in the store. */
  key(piece: PiecePlace): string {
    return fragmentKey(this.#parts.sha256, piece);
  }

  /** The path of a stored piece. */
  path(run: RunId, piece: PiecePlace): string {
    return this.#parts.store.path(run, this.key(piece));
  }

  /** The piece must have been provided. */
  map(run: RunId, piece: FilePiece & { readonly rows: number }): MappedPiece {
    return mapStored(this.#parts.store, { run, key: this.key(piece) }, piece.rows);
  }

  /** The chain through a stored piece; undefined if it is missing or incomplete. */
  async chain(run: RunId, piece: PiecePlace, state: Uint8Array): Promise<ChainLink | undefined> {
    const path = this.path(run, piece);
    const job = { path, offset: 0, pieces: fragmentSizes(piece.bytes), chain: state };
    try {
      const found = await this.#parts.hasher.sha256Pieces(job);
      return { state: found.chain, fragments: found.pieces };
    } catch {
      return undefined;
    }
  }

  /** Deletes the stored piece. */
  async forget(run: RunId, piece: PiecePlace): Promise<void> {
    const { store, sha256 } = this.#parts;
    await store.remove(run, fragmentKey(sha256, piece));
    await store.remove(run, digestsKey(sha256, piece));
  }

  /** The stored piece, if its bytes are unchanged. */
  async #readKept(
    run: RunId,
    piece: FilePiece,
    into: Uint8Array,
  ): Promise<Uint8Array[] | undefined> {
    const { store, sha256 } = this.#parts;
    const reported = new Uint8Array(fragmentSizes(piece.bytes).length * DIGEST_BYTES);
    if (!(await store.read(run, digestsKey(sha256, piece), reported))) return undefined;
    if (!(await store.read(run, fragmentKey(sha256, piece), into))) return undefined;
    const fragments = await this.#fragmentsOf(into);
    const kept = fragments.map((_, index) => digestAt(reported, index));
    return isSameFragments(fragments, kept) ? fragments : undefined;
  }

  async #keep(
    run: RunId,
    piece: FilePiece,
    bytes: Uint8Array,
    fragments: readonly Uint8Array[],
  ): Promise<void> {
    const { store, sha256 } = this.#parts;
    await store.put(run, fragmentKey(sha256, piece), bytes);
    await store.put(run, digestsKey(sha256, piece), joinBytes(fragments));
  }

  #fragmentsOf(bytes: Uint8Array): Promise<Uint8Array[]> {
    const { hasher } = this.#parts;
    let at = 0;
    return Promise.all(
      fragmentSizes(bytes.length).map((size) => {
        at += size;
        return hasher.sha256(bytes.subarray(at - size, at));
      }),
    );
  }

  /** @returns why the hub did not send it, if another machine may get it */
  async #fetch(
    origin: SourceOrigin,
    piece: FilePiece,
    into: Uint8Array,
    signal: AbortSignal,
    hasDetour: boolean,
  ): Promise<string | undefined> {
    const { clock } = this.#parts;
    const opened = this.#open(origin);
    if (hasDetour && opened.failed !== undefined && clock.now() < opened.failed.untilMs) {
      return opened.failed.why;
    }
    try {
      await (await opened.reader).read(piece, piece.offset, into, signal);
      opened.failed = undefined;
      return undefined;
    } catch (error) {
      if (signal.aborted || !hasDetour) throw error;
      const why = sentenceOf(error);
      opened.failed = { why, untilMs: clock.now() + RETRY_MS };
      return why;
    }
  }

  #open(origin: SourceOrigin): OpenedOrigin {
    const key = JSON.stringify([origin.hubUrl, origin.repository, origin.commit]);
    const known = this.#origins.get(key);
    if (known !== undefined) return known;
    const [oldest] = this.#origins.keys();
    if (this.#origins.size >= ORIGINS_MAX && oldest !== undefined) this.#origins.delete(oldest);
    const reader = this.#openReader(origin);
    const opened: OpenedOrigin = { reader, failed: undefined };
    this.#origins.set(key, opened);
    // Until the next try, the failure itself is the reason.
    reader.catch(() => this.#parts.clock.after(RETRY_MS, () => this.#origins.delete(key)));
    return opened;
  }

  async #openReader(origin: SourceOrigin): Promise<OriginReader> {
    const { clock, openOrigin } = this.#parts;
    const tooLong = new AbortController();
    const cancel = clock.after(OPEN_MS_MAX, () =>
      tooLong.abort(new Error('the hub is not responding')),
    );
    try {
      return await openOrigin(origin, tooLong.signal);
    } finally {
      cancel();
    }
  }
}

/** The length of each fragment of a piece. */
export function fragmentSizes(bytes: number): number[] {
  return Array.from({ length: Math.ceil(bytes / FRAGMENT_BYTES) }, (_, index) =>
    Math.min(FRAGMENT_BYTES, bytes - index * FRAGMENT_BYTES),
  );
}

export function digestAt(digests: Uint8Array, index: number): Uint8Array {
  return digests.subarray(index * DIGEST_BYTES, (index + 1) * DIGEST_BYTES);
}

/** Whether both have the same fragments in the same order. */
export function isSameFragments(
  some: readonly Uint8Array[],
  others: readonly Uint8Array[],
): boolean {
  return some.map((bytes) => bytes.toHex()).join() === others.map((bytes) => bytes.toHex()).join();
}

function digestsKey(sha256: Sha256, piece: Parameters<typeof fragmentKey>[1]): string {
  return sha256(new TextEncoder().encode(`leaves of ${fragmentKey(sha256, piece)}`)).toHex();
}

function sentenceOf(error: unknown): string {
  if (!(error instanceof FaultError)) return reasonOf(error);
  const { code, what, why } = error.toMessage();
  return `${code} ${what}${why === undefined ? '' : `: ${why}`}`;
}
