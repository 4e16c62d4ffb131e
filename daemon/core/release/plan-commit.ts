/**
 * Plans a commit to a repository from three states, as git merges from three.
 *
 *   what the folder last saw, what the hub has now, what the command wants ──▶ planCommit ──▶ changes, or conflicts
 *
 * A file of the repository is quantd's *own* if quantd has uploaded it, and this folder has seen it as it is now. Only
 * such files are replaced or deleted without the user's consent.
 */

import { LOCK_FILE, type LockFile, SIGNATURE_FILE } from '../../../proto/formats/lockfile.ts';
import { PUBLISHED_FILE } from '../../../proto/formats/published-record.ts';
import type { RepositoryRecord } from '../../../proto/formats/repository-record.ts';
import { SUMS_FILE } from './checksums.ts';
import { ATTRIBUTES_FILE } from './large-files.ts';
import { releaseFiles } from './read-lock.ts';

/** The SHA-256 of each file; undefined if it is not known, as before the work. */
export type Digests = ReadonlyMap<string, string | undefined>;

export type Seen = Pick<RepositoryRecord, 'lock' | 'files'>;

export interface OnHub {
  readonly isPrivate: boolean | undefined;
  readonly files: Digests;
  /** The digests with which quantd has uploaded files, from any folder. */
  readonly recorded: ReadonlyMap<string, string>;
  readonly release: LockFile | undefined;
}

/** A model that went into the release. */
export interface UsedSource {
  readonly role: 'source' | 'base' | 'mtp';
  readonly repository: string | undefined;
  readonly isPublic: boolean;
}

export interface Wanted {
  readonly files: Digests;
  /** Empty if the files are no release. */
  readonly sources: readonly UsedSource[];
  readonly private?: boolean | undefined;
  readonly public?: boolean | undefined;
  /** Which of quantd's other files go: `unlisted` are those that only the repository's lockfile has. */
  readonly deletes: 'all' | 'unlisted' | 'none';
  /** The files of others that the user has agreed to replace, as they were then. */
  readonly agreed: Digests | 'all';
}

export interface States {
  readonly seen: Seen;
  /** Undefined if the repository does not exist. */
  readonly hub: OnHub | undefined;
  readonly wanted: Wanted;
}

export type Conflict =
  | { readonly kind: 'visibility' | 'private source' | 'release' }
  | { readonly kind: 'files'; readonly files: readonly string[] };

type FileState = 'new' | 'changed' | 'same';

export interface CommitPlan {
  readonly isPrivate: boolean;
  /** For each wanted file that the repository will have. */
  readonly states: ReadonlyMap<string, FileState>;
  /** quantd's own files that are no longer wanted, and those of them that the commit deletes. */
  readonly stale: readonly string[];
  readonly deleted: readonly string[];
  /** The other files of the repository, which stay. */
  readonly foreign: readonly string[];
  /** The files of others that the commit would replace, with or without consent. */
  readonly overwritten: Digests;
  readonly conflicts: readonly Conflict[];
}

export function planCommit({ seen, hub, wanted }: States): CommitPlan {
  if (hub === undefined) return planCreation(seen, wanted);
  const isOwn = (file: string): boolean => isOwnFile(file, seen, hub);
  const isOther = (file: string): boolean =>
    !wanted.files.has(file) && file !== ATTRIBUTES_FILE && file !== PUBLISHED_FILE;
  const others = [...hub.files.keys()].filter(isOther).sort();
  const stale = others.filter(isOwn);
  const foreign = others.filter((file) => !isOwn(file));
  const states = new Map(
    [...wanted.files].map(([file, own]) => [file, stateOf(file, own, hub)] as const),
  );
  // Other people's files may depend on the lines of that file. Without any, it is only the hub's default.
  if (foreign.length > 0 && states.get(ATTRIBUTES_FILE) === 'changed' && !isOwn(ATTRIBUTES_FILE)) {
    states.delete(ATTRIBUTES_FILE);
    foreign.unshift(ATTRIBUTES_FILE);
  }
  const replaced = [...hub.files.keys()].filter(
    (file) =>
      file === PUBLISHED_FILE || (states.get(file) === 'changed' && file !== ATTRIBUTES_FILE),
  );
  const isContinued = hub.files.get(LOCK_FILE) === seen.lock || states.get(LOCK_FILE) === 'same';
  const isOtherRelease = hub.release !== undefined && states.has(LOCK_FILE) && !isContinued;
  const theirs = replaced.filter((file) => !isOwn(file) || (file === LOCK_FILE && isOtherRelease));
  const overwritten = new Map(theirs.sort().map((file) => [file, hub.files.get(file)]));
  const { agreed } = wanted;
  const files = theirs.filter(
    (file) => agreed !== 'all' && !(agreed.has(file) && agreed.get(file) === hub.files.get(file)),
  );
  const found: (Conflict | false)[] = [
    hasOtherVisibility(wanted, hub.isPrivate) && { kind: 'visibility' },
    isOtherRelease && files.includes(LOCK_FILE) && { kind: 'release' },
    files.length > 0 && { kind: 'files', files },
    wouldReveal(wanted, hub, isContinued) && { kind: 'private source' },
  ];
  const isDeleted = (file: string): boolean =>
    wanted.deletes === 'all' || (wanted.deletes === 'unlisted' && isOfRelease(file, hub.release));
  return {
    isPrivate: hub.isPrivate === true,
    states,
    stale,
    deleted: stale.filter(isDeleted),
    foreign,
    overwritten,
    conflicts: found.filter((conflict) => conflict !== false),
  };
}

/** A repository that the folder has seen before was deleted, perhaps to take it out of sight. */
function planCreation(seen: Seen, { files, sources, ...asked }: Wanted): CommitPlan {
  const mayBePublic =
    seen.lock === undefined && sources.length > 0 && sources.every(({ isPublic }) => isPublic);
  return {
    isPrivate: asked.private === true || !(asked.public === true || mayBePublic),
    states: new Map([...files.keys()].map((file) => [file, 'new'] as const)),
    stale: [],
    deleted: [],
    foreign: [],
    overwritten: new Map(),
    conflicts: [],
  };
}

function stateOf(file: string, digest: string | undefined, { files }: OnHub): FileState {
  if (!files.has(file)) return 'new';
  return digest !== undefined && files.get(file) === digest ? 'same' : 'changed';
}

/** The lockfile stands for the files of its release, so the folder need not remember those. */
export function isOwnFile(file: string, seen: Seen, hub: OnHub): boolean {
  const digest = hub.files.get(file);
  if (digest === undefined) return false;
  if (listSeenFiles(seen, hub)[file] === digest) return true;
  return hub.recorded.get(file) === digest && isOfRelease(file, hub.release);
}

/** A folder without a list of its own goes by the repository's. */
export function listSeenFiles({ files }: Seen, hub: OnHub | undefined): Record<string, string> {
  return files ?? Object.fromEntries(hub?.recorded ?? []);
}

export function isOfRelease(file: string, release: LockFile | undefined): boolean {
  if ([LOCK_FILE, SIGNATURE_FILE, SUMS_FILE, PUBLISHED_FILE].includes(file)) return true;
  return release !== undefined && releaseFiles(release).some((listed) => listed.file === file);
}

/** quantd never changes the visibility of a repository, since that would also affect its other files. */
export function hasOtherVisibility(
  asked: Pick<Wanted, 'private' | 'public'>,
  isPrivate: boolean | undefined,
): boolean {
  return isPrivate === true ? asked.public === true : asked.private === true;
}

/** A local model has no name, so only its folder knows that the repository has a release of it. */
function wouldReveal(wanted: Wanted, { isPrivate, release }: OnHub, isContinued: boolean): boolean {
  if (isPrivate === true || wanted.public === true) return false;
  return wanted.sources.some(({ role, repository, isPublic }) => {
    const there = release?.lock[role];
    const isThere = there !== undefined && there.repository === repository;
    return !isPublic && !(isThere && (repository !== undefined || isContinued));
  });
}
