/**
 * Proves that the bytes that machines downloaded from a repository match the digests that it lists.
 *
 *   pieces, their fragments, who stores them ──▶ SHA-256 of each file, piece by piece ──▶ closed, or a fault
 *
 * A machine that uses a piece reports its fragments. The state of SHA-256 is passed through each file in byte
 * order: each holder continues it over the bytes that it stores, and reports their fragments, so that the used
 * bytes and the hashed ones are the same. Pieces that nobody stores are downloaded here only to be hashed.
 *
 * Read next: source-proof.ts (a plan), measure-origin.ts (a measurement), origin-pieces.ts,
 * piece-records.ts, core/plan/file-segments.ts.
 */

import { exitCodes, FaultError, type FaultKind } from '../../../proto/fault.ts';
import type { PeerId, RunId, SourceOrigin } from '../../../proto/peer/peer-messages.ts';
import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import { inTerminal, remedies } from '../../../proto/remedy.ts';
import { differsFromEarlier } from '../../../proto/source-changed.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import {
  type FilePiece,
  type FileSegment,
  firstState,
  pieceKey,
} from '../../core/plan/file-segments.ts';
import { digestOf } from '../../core/plan/plan.ts';
import type { FragmentStore, Network, PieceDigests } from '../../ports/index.ts';
import type { MappedPiece } from '../../ports/weight-piece.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { runFaults } from '../shared/faults.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { continueHash, listBatches, pullChainLink } from './chain-links.ts';
import {
  type ChainLink,
  fragmentSizes,
  isSameFragments,
  type OriginPieces,
  type OriginReader,
  type PieceHasher,
} from './origin-pieces.ts';
import type { PieceRecord, PieceRecords } from './piece-records.ts';

export interface FileChainsParts {
  readonly run: RunId;
  readonly origin: SourceOrigin;
  /** SHA-256 of each source file, lower-case hex. */
  readonly fileDigests: ReadonlyMap<string, string>;
  /** The segments of each file with a used piece; they cover every byte, in order. */
  readonly segments: ReadonlyMap<string, readonly FileSegment[]>;
  readonly pieces: OriginPieces;
  readonly reader: OriginReader;
  readonly records: PieceRecords;
  readonly store: FragmentStore;
  readonly hasher: Pick<PieceHasher, 'sha256Pieces'>;
  readonly network: Pick<Network, 'peers' | 'pull' | 'send'>;
  readonly sha256: Sha256;
  /** Keys of the pieces that this machine downloads and stores, whoever uses them. */
  readonly own?: ReadonlySet<string>;
  /**
   * Deletes the sums of a measurement. With it, one file that fails costs all pieces, since nobody can
   * tell which sums came from which file.
   */
  readonly dropMade?: () => Promise<void>;
}

// Bytes that are downloaded here at a time only to be hashed, over all files.
const FETCHED_BYTES_MAX = 64 * 1024 * 1024;
// After wrong bytes a second download may give the right ones.
const FETCH_ATTEMPTS_MAX = 2;

export class FileChains {
  readonly #parts: FileChainsParts;
  readonly #byFile = new Map<string, readonly FilePiece[]>();
  readonly #semaphore = new Semaphore(FETCHED_BYTES_MAX);
  readonly #stop = new AbortController();
  /** Files that do not match the repository. */
  readonly #wrong = new Set<string>();
  /** Pieces that this machine stores or downloads; with the reason, if it cannot store one. */
  readonly #mine = new Map<string, Promise<unknown>>();
  #walks: readonly Promise<void>[] | undefined;
  #isClosed = false;
  #isEnded = false;
  #temporary = 0;
  #relays = 0;
  #fail: ((error: unknown) => void) | undefined;

  constructor(parts: FileChainsParts) {
    this.#parts = parts;
    for (const [file, segments] of parts.segments) {
      this.#byFile.set(
        file,
        segments.flatMap(({ piece }) => piece ?? []),
      );
    }
  }

  /** The run's id among machines, under which they store its pieces. */
  get run(): RunId {
    return this.#parts.run;
  }

  get origin(): SourceOrigin {
    return this.#parts.origin;
  }

  /** Whether every file has matched the repository. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Whether all downloaded bytes are invalid, on every machine. */
  get isWorthless(): boolean {
    return this.#wrong.size > 0 && this.#parts.dropMade !== undefined;
  }

  /** Whether a worker is waiting for bytes that this machine has asked the hub for. */
  get isRelaying(): boolean {
    return this.#relays > 0;
  }

  get records(): PieceRecords {
    return this.#parts.records;
  }

  /** Starts to compute the digests; calls `fail` if a file cannot match or cannot be downloaded. */
  start(fail: (error: unknown) => void): void {
    this.#fail = fail;
    this.#walks ??= [...this.#parts.segments].map(([file, segments]) => {
      const walk = this.#walk(file, segments);
      walk.catch((error: unknown) => {
        if (!this.#stop.signal.aborted) fail(error);
      });
      return walk;
    });
  }

  /** Resolves when every file has matched the repository. */
  async closed(): Promise<void> {
    await Promise.all(this.#walks ?? []);
    this.#isClosed = this.#walks !== undefined;
  }

  /** Ends the wait for missing pieces. */
  stop(reason: unknown): void {
    this.#stop.abort(reason);
  }

  /** Deletes what was stored for the run; if the run will continue, only what is wrong. */
  async end(isSealed: boolean): Promise<void> {
    if (this.#isEnded) return;
    this.#isEnded = true;
    const { records, store, run, dropMade } = this.#parts;
    this.#stop.abort(new FaultError(runFaults.interrupted));
    await Promise.allSettled([...(this.#walks ?? []), ...this.#mine.values()]);
    if (isSealed || this.isWorthless) {
      // The sums go first: only the records say from which bytes they were made.
      if (!isSealed) await dropMade?.();
      await records.drop();
      await store.drop(run);
      return;
    }
    await records.write();
    for (const file of this.#wrong) await this.#void(file);
  }

  /** Whether the segments have exactly this piece. */
  has(piece: FilePiece): boolean {
    const known = this.#byFile.get(piece.file) ?? [];
    return known.some(({ offset, bytes }) => offset === piece.offset && bytes === piece.bytes);
  }

  /** Fills `into` with a piece, from this machine's store or from the hub. */
  async provide(piece: FilePiece, into: Uint8Array, signal?: AbortSignal): Promise<Uint8Array[]> {
    const { pieces, run, origin } = this.#parts;
    const until = signal ?? this.#stop.signal;
    return [...(await pieces.provide(run, origin, piece, into, undefined, until)).fragments];
  }

  /**
   * Downloads a piece that this machine stores and others may pull from it; only once.
   * @throws FaultError if it cannot be downloaded or stored
   */
  async keep(piece: FilePiece): Promise<void> {
    const unkept = await this.#take(piece);
    if (unkept !== undefined) throw unkept;
  }

  /** Keeps a piece, so that a pass can map it. */
  async map(piece: FilePiece & { readonly rows: number }): Promise<MappedPiece> {
    await this.keep(piece);
    return this.#parts.pieces.map(this.#parts.run, piece);
  }

  /** Downloads and stores every piece of its own that no machine has reported. */
  async keepRest(): Promise<void> {
    for (const pieces of this.#byFile.values()) {
      for (const piece of pieces) {
        if (this.#parts.records.get(piece) === undefined) await this.#take(piece);
      }
    }
  }

  /** The fragments of a piece that this machine stores for everyone; undefined for others. */
  async kept(piece: FilePiece): Promise<readonly Uint8Array[] | undefined> {
    const { records } = this.#parts;
    const isHere = records.get(piece)?.holders.includes(LOCAL_PEER) === true;
    if (!isHere && !this.#isOwn(piece)) return undefined;
    // A crash may have torn a file of an earlier process, so it is read once before others may use it.
    await this.#take(piece);
    return records.get(piece)?.fragments;
  }

  /**
   * Records that a machine has used a piece with these fragments, and probably stores it.
   * @throws FaultError if another machine has used other bytes
   */
  note(peer: PeerId, piece: FilePiece, fragments: readonly Uint8Array[]): void {
    if (this.#parts.records.add(piece, fragments, peer)) return;
    throw this.open(piece.file, 'machines used different versions of it', piece.offset);
  }

  /** Downloads bytes of the source for a machine that cannot, without storing them. */
  async relay(file: string, offset: number, into: Uint8Array): Promise<void> {
    const { fileDigests, store, run, pieces, reader } = this.#parts;
    const end = offset + into.length;
    const around = this.#byFile
      .get(file)
      ?.find((piece) => piece.offset <= offset && end <= piece.offset + piece.bytes);
    if (around !== undefined && this.#mine.has(pieceKey(around))) {
      const key = pieces.key(around);
      if (await store.readPart(run, key, offset - around.offset, into)) return;
    }
    const { signal } = this.#stop;
    this.#relays++;
    try {
      await reader.read({ file, fileDigest: digestOf(fileDigests, file) }, offset, into, signal);
    } catch (error) {
      // Neither machine gets the bytes. The worker would otherwise ask again forever.
      if (error instanceof FaultError && !signal.aborted) this.#fail?.(error);
      throw error;
    } finally {
      this.#relays--;
    }
  }

  /** Whether the file's digest has covered the recorded fragments of this piece. */
  isProven(piece: FilePiece): boolean {
    return this.#isClosed && this.has(piece) && this.#parts.records.get(piece) !== undefined;
  }

  /**
   * Reads a piece again after its chain has closed, from this disk or else from the hub.
   * @throws FaultError QD-2514 if these are not the bytes that were proven
   */
  async readProven(piece: FilePiece, into: Uint8Array, signal: AbortSignal): Promise<void> {
    const { store, run, pieces, reader, records, sha256 } = this.#parts;
    const matches = (): boolean => {
      const found = fragmentSizes(into.length).map((bytes, at) =>
        sha256(into.subarray(at * FRAGMENT_BYTES, at * FRAGMENT_BYTES + bytes)),
      );
      return isSameFragments(records.get(piece)?.fragments ?? [], found);
    };
    if ((await store.read(run, pieces.key(piece), into)) && matches()) return;
    await reader.read(piece, piece.offset, into, signal);
    if (!matches()) throw differsFromEarlier(piece);
  }

  /** The fault of a file that does not match the repository. */
  open(file: string, why: string, byte?: number): FaultError {
    this.#wrong.add(file);
    return new FaultError(originFaults.chainOpen, { file, why, byte });
  }

  #isOwn(piece: FilePiece): boolean {
    return this.#parts.own?.has(pieceKey(piece)) === true;
  }

  /** @returns the reason, if the piece is not stored */
  #take(piece: FilePiece): Promise<unknown> {
    const key = pieceKey(piece);
    const known = this.#mine.get(key);
    if (known !== undefined) return known;
    const taking = this.#fetchKept(piece);
    this.#mine.set(key, taking);
    taking.catch(() => this.#mine.delete(key));
    return taking;
  }

  async #fetchKept(piece: FilePiece): Promise<unknown> {
    const { pieces, run, origin } = this.#parts;
    const { signal } = this.#stop;
    const giveBack = await this.#semaphore.take(piece.bytes);
    try {
      signal.throwIfAborted();
      const into = new Uint8Array(piece.bytes);
      const found = await pieces.provide(run, origin, piece, into, undefined, signal);
      this.note(LOCAL_PEER, piece, found.fragments);
      return found.unkept;
    } finally {
      giveBack();
    }
  }

  async #walk(file: string, segments: readonly FileSegment[]): Promise<void> {
    const { records, fileDigests } = this.#parts;
    const { signal } = this.#stop;
    let state = firstState();
    for (const { piece, offset, bytes } of segments) {
      signal.throwIfAborted();
      if (piece === undefined) {
        state = (await this.#fetch({ file, offset, bytes }, state)).chain;
      } else {
        if (this.#isOwn(piece)) await this.#take(piece);
        const record = await records.when(piece, signal);
        state = await this.#pass(piece, record, state);
      }
    }
    const { digest } = await this.#hash(new Uint8Array(0), state);
    const wanted = digestOf(fileDigests, file);
    if (digest.toHex() === wanted) return;
    throw this.open(file, `SHA-256 ${digest.toHex()}, but the repository lists ${wanted}`);
  }

  /** Continues the chain at a holder of the piece, or downloads it again if no holder is left. */
  async #pass(piece: FilePiece, record: PieceRecord, state: Uint8Array): Promise<Uint8Array> {
    for (const holder of record.holders) {
      const link = await this.#ask(holder, piece, state);
      if (link !== undefined && isSameFragments(link.fragments, record.fragments))
        return link.state;
    }
    for (let attempt = 1; attempt <= FETCH_ATTEMPTS_MAX; attempt++) {
      const { pieces, chain } = await this.#fetch(piece, state);
      if (isSameFragments(pieces, record.fragments)) return chain;
    }
    throw this.open(piece.file, 'the hub now sends different data than was used', piece.offset);
  }

  async #ask(holder: PeerId, piece: FilePiece, state: Uint8Array): Promise<ChainLink | undefined> {
    const { pieces, run, network } = this.#parts;
    if (holder === LOCAL_PEER) return await pieces.chain(run, piece, state);
    // An offline holder may stay offline; the hub is there.
    if (!network.peers().some(({ peer }) => peer === holder)) return undefined;
    const { signal } = this.#stop;
    return await pullChainLink({ network, run, holder }, piece, state, signal).catch(() => {
      signal.throwIfAborted();
      return undefined;
    });
  }

  async #fetch(
    { file, offset, bytes }: Omit<FilePiece, 'fileDigest'>,
    state: Uint8Array,
  ): Promise<PieceDigests> {
    const giveBack = await this.#semaphore.take(bytes);
    try {
      const into = new Uint8Array(bytes);
      const asked = { file, fileDigest: digestOf(this.#parts.fileDigests, file) };
      await this.#parts.reader.read(asked, offset, into, this.#stop.signal);
      return await this.#hash(into, state);
    } finally {
      giveBack();
    }
  }

  #hash(bytes: Uint8Array, state: Uint8Array): Promise<PieceDigests> {
    return continueHash(this.#parts, `to be hashed ${this.#temporary++}`, bytes, state);
  }

  /** Every machine deletes what it has downloaded of the file. */
  async #void(file: string): Promise<void> {
    const { records, pieces, run, fileDigests, network } = this.#parts;
    const fileDigest = digestOf(fileDigests, file);
    await records.forget(fileDigest);
    const all = this.#byFile.get(file) ?? [];
    for (const piece of all) await pieces.forget(run, piece);
    for (const places of listBatches(all)) {
      for (const { peer } of network.peers()) {
        network.send(peer, { kind: 'pieces-void', run, fileDigest, pieces: places });
      }
    }
  }
}

// Faults of sources that machines download themselves: QD-68xx.

const originFaults = {
  chainOpen: {
    code: 'QD-6801',
    exit: exitCodes.mismatch,
    what: 'a file that the machines downloaded does not match the repository; it was deleted',
    remedies: [
      inTerminal(
        'run the same command to download the file again; no output contains the bad data',
      ),
      remedies.retry,
    ],
  },
} as const satisfies Record<string, FaultKind>;
