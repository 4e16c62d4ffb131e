/**
 * The ports for release folders. Adapters implement them, and tests pass folders in memory.
 */

import type { OutputFile } from './outputs.ts';

/** A folder of finished files, read-only. Links cannot lead out of it. */
export interface ReleaseFolder {
  /** An absolute path, or a repository at its commit. */
  readonly path: string;
  /** Set if reading a file downloads it. */
  readonly isOnHub?: true;
  /** The file that the user has named instead of the folder; only this one may be a link that leads out. */
  readonly named?: string;
  /** All files up to two folders deep, in ascending order, without folders that start with a dot. */
  list(): Promise<readonly FolderEntry[]>;
  /** @throws FaultError if it is not a regular file inside the folder, or unreadable */
  open(file: string): Promise<ReleaseFile>;
}

/** The directory in which a release is rebuilt. It stays until it is removed, so that a run can resume. */
export interface RebuildFolder {
  /** Absolute path of the directory. */
  readonly path: string;
  /** Bytes that an earlier attempt has left. */
  readonly allocatedBytes: number;
  freeBytes(): Promise<number>;
  /** Removes these files of the result, and its folders if nothing else is in them. */
  remove(files: readonly string[]): Promise<void>;
  /** Removes these files of another folder in the directory, and that folder if it is then empty. */
  removeFolder(name: string, files: readonly string[]): Promise<void>;
  /** Leaves everything to the user. */
  keep(): Promise<void>;
}

export interface FolderEntry {
  /** The path inside the folder. */
  readonly file: string;
  readonly bytes: number;
  /** Set if a hub lists it. */
  readonly sha256?: string | undefined;
  /** What the entry is, if it is not a regular file inside the folder. */
  readonly refused?: string;
}

export interface ReleaseFile {
  readonly bytes: number;
  /** Fills `into` from `offset`; a fault if the file ends early. */
  read(offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void>;
  /** As `OutputFile.hash`. */
  readonly hash: OutputFile['hash'];
  /** Of a local file: whether its name still leads to the file that was opened, and nobody has written to it. */
  readonly isUnchanged?: (() => Promise<boolean>) | undefined;
  close(): Promise<void>;
}
