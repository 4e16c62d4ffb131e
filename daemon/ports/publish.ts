/** The port for uploading a folder to a repository. Re-exported by index.ts. */

import type { CardFinding } from '../../proto/events/publish-plan.ts';
import type { ReleaseFile } from './release.ts';

/** A repository on a hub, which may not exist yet. */
export interface PublishTarget {
  readonly hubUrl: string;
  /** `org/name`, however the user wrote it. */
  readonly repository: string;
  /** The repository's files; undefined if it does not exist, or this user may not see it. */
  list(signal: AbortSignal, revision?: string): Promise<PublishedState | undefined>;
  create(isPrivate: boolean): Promise<void>;
  /** Whether the same hub gives another repository's commit to anybody, without a token or a licence to accept. */
  isPublic(repository: string, commit: string, signal: AbortSignal): Promise<boolean>;
  /** What the hub finds in the front matter of a card; undefined if it does not check cards. */
  checkCard(head: string, signal: AbortSignal): Promise<CardFinding[] | undefined>;
  /** Whether the repository lists a file with these bytes. */
  isSame(listed: PublishedFile, sent: SentFile, signal: AbortSignal): Promise<boolean>;
  /** The SHA-256s of those files that the hub's storage has already, in a commit or not. */
  findStored(files: readonly StoredFile[], signal: AbortSignal): Promise<Set<string>>;
  /** Sends large files to the hub's storage without a commit. A later `send` does not read them, if they have a `machine`. */
  stage(files: readonly SentFile[], options: StageOptions): Promise<void>;
  /**
   * Sends the files and makes one commit of them; nothing is visible before. Files that the
   * hub's storage has already are not sent again, nor are the parts that an interrupted call has sent.
   */
  send(
    files: readonly SentFile[],
    options: SendOptions,
  ): Promise<{ readonly commit: string; readonly url: string }>;
}

export interface StageOptions {
  /** Called with the bytes that were sent since the last call; negative if sending restarts. */
  readonly onBytes: (bytes: number) => void;
  /** The same for bytes that the storage has already. */
  readonly onSkipped: (bytes: number) => void;
  readonly notify: (text: string) => void;
  readonly signal: AbortSignal;
}

export interface SendOptions extends StageOptions {
  readonly title: string;
  /** The hub refuses the commit if the branch has moved on from this one. */
  readonly parent: string;
  /** Files that the same commit deletes. */
  readonly deleted: readonly string[];
}

export interface PublishedState {
  /** The commit of the main branch. */
  readonly commit: string;
  /** Undefined if the hub does not say. */
  readonly isPrivate: boolean | undefined;
  readonly files: ReadonlyMap<string, PublishedFile>;
  /** Downloads one of the files, at that commit. */
  read(file: string): Promise<Uint8Array>;
  /** Opens one of the files, and downloads only the ranges that are read. */
  open(file: string): ReleaseFile;
}

export interface PublishedFile {
  readonly bytes: number;
  /** Lower-case hex; for files in LFS. */
  readonly sha256?: string;
  /** For the large files of a Xet V2 repository, which have no SHA-256. */
  readonly xetHash?: string;
  /** Git's object id, for all other files. */
  readonly blob?: string;
}

export interface StoredFile {
  /** The path inside the folder. */
  readonly file: string;
  readonly bytes: number;
  readonly sha256: string;
}

export interface SentFile extends StoredFile {
  /** The machine that has the file, if it is another: then it is read once, and hashed on the way. */
  readonly machine?: string;
  /** Set if the repository has the same tensors under this name, so that only the changed chunks need to be sent. */
  readonly hasEarlierForm?: true;
  /** Set if the tensors are only in the repository, and get this header there. */
  readonly newHeader?: Uint8Array;
  /** Set if the file is on this disk. */
  readonly isUnchanged?: ReleaseFile['isUnchanged'];
  /** Fills `into` from `offset`; a fault if the file ends early. */
  read(offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void>;
}
