/** The port for reading the files of a model. Re-exported by index.ts. */

import type { Notice } from '../../proto/events/notices.ts';
import type { Checkpoint, SourceRange, SourceTensor } from '../core/checkpoint/checkpoint.ts';
import type { MergedTensor } from '../core/lora/merged-tensor.ts';
import type { PieceDigests } from './outputs.ts';
import type { MappedPiece, WeightPiece } from './weight-piece.ts';

/** A directory, a repository, or the files of one GGUF, read-only. */
export interface Source {
  /** The named file, relative to its directory; undefined if the source is a directory. */
  readonly named?: string;
  /** Notices for the user about the files. */
  readonly notices?: readonly Notice[];
  /** Every regular file below the directory, by relative path; of a GGUF its parts. */
  list(): Promise<readonly SourceEntry[]>;
  /**
   * Fills `into` from `offset`; a fault if the file ends early, or has changed since `list`. The header of a file that is
   * still on a hub is downloaded twice and compared.
   */
  read(file: string, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void>;
  /** SHA-256 of the whole file, lower-case hex; remembered until its size or time changes. */
  digest(file: string, signal?: AbortSignal, onDone?: (bytes: number) => void): Promise<string>;
  /** Whether `digest` would answer without reading the file. */
  hasDigest?(file: string): Promise<boolean>;
  /** The path of a file, so that it can be mapped; undefined if the files are not on this machine. */
  path?(file: string): string;
  /** Whether the file at an absolute path is one of these, under whatever name; for files on a disk. */
  isAt?(path: string): Promise<boolean>;
  /**
   * Throws QD-6208 if this file, or by default any file in use, has changed since `list`. Call it after computing on a
   * mapped file, before the result is used.
   */
  checkUnchanged(file?: string): Promise<void>;
  /**
   * Set for a repository: `read` without a second download. It stores the bytes, so the file's digest will cover them.
   * Use it only where a wrong byte makes the run need more of the file, never less.
   */
  readAhead?(file: string, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void>;
  /** Set for a GGUF: the files around it, which `list` leaves out. */
  readonly near?: NearGgufs | undefined;
  /** Set for a repository: its files are on this machine only after `fetch`. */
  readonly remote?: RemoteFiles;
  /** Set for a repository: makes ranges of its files readable before the files are complete. */
  readonly partial?: PartialFiles;
  /** Set if other machines keep some of the weights. `read` then fetches those from there. */
  readonly pooled?: PooledWeights;
  /** Set for a directory: its name, and its repository if it is a snapshot in a hub's cache. */
  readonly place?: {
    readonly folder: string;
    /** The name of the directory around it, unless that is the home of a user. */
    readonly parent?: string;
    readonly repository?: string;
  };
  /** Set for an adapter: its tensor files are those of the merged checkpoint, and are on no disk or hub. */
  readonly merged?: MergedParts;
  close(): Promise<void>;
}

export interface NearGgufs {
  /** Their paths, as `named` has them. */
  list(): Promise<readonly string[]>;
  /** Lets the source read and fetch one of them. */
  include(file: string): Promise<SourceEntry>;
}

/** What a merged source is computed from. */
export interface MergedParts {
  readonly base: Source;
  /** Its path or repository, for messages. */
  readonly baseName: string;
  readonly adapter: Source;
  /** As the files of the base have them. */
  readonly baseTensors: Pick<Checkpoint, 'tensors' | 'unusable' | 'files' | 'config'>;
  /** The adapter's file with tensors. */
  readonly weightsFile: string;
  readonly changes: readonly AdapterChange[];
  /** The share of the adapter's updates that survives rounding to 16 bits, from a sample. */
  estimateKept(dtype: 'BF16' | 'F16', signal: AbortSignal): Promise<number>;
  /** A piece of a merged file for a pass: mapped where a file has its bytes, else computed. */
  locate(piece: SourceRange & { readonly rows: number }): WeightPiece;
  /** The tensors of the base model that a range of a merged file is computed from. */
  findInBase(range: SourceRange): SourceRange[];
}

/** A tensor of the merged checkpoint for which the adapter has values. */
export interface AdapterChange {
  readonly name: string;
  readonly range: SourceRange;
  readonly tensor: MergedTensor;
  /** One of the adapter's tensors for it; undefined if they leave it as it is. */
  findTrained(signal: AbortSignal): Promise<SourceTensor | undefined>;
}

/** The files of a repository on a hub, at one commit. */
export interface RemoteFiles {
  /** `org/name`. */
  readonly repository: string;
  /** 40 hex digits. */
  readonly commit: string;
  /** The folder of the repository in which the paths of the source start; undefined for its top. */
  readonly folder?: string | undefined;
  /** Whether the hub can send only whole files, so that machines cannot share a download. */
  readonly ignoresRanges?: boolean;
  readonly hubUrl: string;
  /** Notices for the user about how the files were found. */
  readonly notices?: readonly Notice[];
  /** Bytes that `fetch` would download for these files. */
  missingBytes(files: readonly string[]): Promise<number>;
  /**
   * Downloads the files completely, and compares each with the repository's digest.
   * If it fails or is aborted, what has arrived stays and is not downloaded again.
   * @param onBytes called with the number of bytes that have arrived since the last call
   */
  fetch(
    files: readonly string[],
    onBytes: (bytes: number) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /** Reads a sample, and stores nothing. No digest covers it, so missing bytes are downloaded twice and compared. */
  readonly read: Source['read'];
  /** The same with one download, for a caller that proves the bytes. Only roles/proof/ and the pool may use it. */
  readonly readUnverified: Source['read'];
  /** Bytes of other sources in the cache, which is emptied when a run needs the space. */
  cachedBytes(): Promise<number>;
  /**
   * Removes the downloaded files, unless the user keeps them; nothing can be read afterwards.
   * @param isDry whether nothing was written: then files of an earlier run stay
   */
  forget(isDry: boolean): Promise<void>;
}

/** Nothing that these methods download is verified: roles/proof/ sees to that. */
export interface PartialFiles {
  /**
   * Downloads ranges into their files, which the next `RemoteFiles.fetch` verifies.
   * @param onGroup called when a group of ranges can be read; they are downloaded in the given order
   */
  prefetch(
    groups: readonly (readonly SourceRange[])[],
    onBytes: (bytes: number) => void,
    signal: AbortSignal,
    onGroup: (index: number) => void,
  ): Promise<void>;
  /** Downloads each range into a file of its own. Bytes that are on this machine already are copied. */
  fetchSegments(segments: readonly SourceRange[], signal: AbortSignal): Promise<void>;
  /** Stores a segment in the same way, from another reader than the hub. */
  copySegment(segment: SourceRange, from: Pick<Source, 'read'>, signal: AbortSignal): Promise<void>;
  /** Continues a SHA-256 over a fetched segment. */
  hashSegment(
    segment: SourceRange,
    state: Uint8Array,
    signal: AbortSignal,
  ): Promise<Pick<PieceDigests, 'chain' | 'digest'>>;
  deleteSegment(segment: SourceRange): Promise<void>;
  /** The segments on the disk, complete or not, each with the space that it takes. */
  listSegments(): Promise<(SourceRange & { readonly allocatedBytes: number })[]>;
  /** Where a fetched range can be mapped; undefined if it is read from its complete file. */
  locate(range: SourceRange): Required<Omit<MappedPiece, 'rows'>> | undefined;
  /** Deletes what has been downloaded into a file, except for its header. Nothing may be reading it. */
  evict(file: string, headerBytes: number): Promise<void>;
  /** Deletes a file that does not match the repository, with its header and the record. */
  discard(file: string): Promise<void>;
  /** The record lasts only as long as the downloaded bytes that it describes. */
  readRecord(): Promise<Uint8Array | undefined>;
  writeRecord(record: Uint8Array): Promise<void>;
}

export interface PooledWeights {
  /** The digests of a piece's fragments, if another machine has hashed it. */
  findFragments(piece: SourceRange): readonly Uint8Array[] | undefined;
  /** Makes a range mappable on this machine until the current window ends. */
  copyHere(range: SourceRange): Promise<void>;
}

export interface SourceEntry {
  readonly file: string;
  readonly bytes: number;
}
