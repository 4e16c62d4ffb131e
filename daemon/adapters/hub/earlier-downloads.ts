/**
 * Finds what quantd has downloaded of a repository before, at any commit. A file is known by its digest.
 *
 *   <data>/hub/<org>--<name>/<commit>/listing.json ──▶ files with the same digest ──▶ linked or moved to the new commit
 */

import { createHash } from 'node:crypto';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import * as z from 'zod';
import { namesIn, readAll, sizeOf } from '../disk/file-access.ts';
import { isFolderInUse, releaseFolder, takeFolder } from '../disk/folders-in-use.ts';
import { findDownloadedFiles, LISTING_FILE, TEMPORARY_MARK } from '../disk/own-files.ts';
import { replaceFile } from '../disk/whole-file.ts';
import { rename, rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { digestOf, type HubFile, type Ref } from './hub-file.ts';
import type { HubRepository } from './hub-repository.ts';
import { HubStore } from './hub-store.ts';

const FORMAT = 2;
// A folder with any other name belongs to a dry run, or is being deleted.
const STORE_NAME = /^([0-9a-f]{40,64})(?:-[0-9a-f]{12})?$/;
const WEIGHTS = /\.(?:safetensors|gguf|bin)$/;

const ref = z.object({ revision: z.string(), commit: z.string(), seenMs: z.number() });

const listedFiles = z.object({
  /** The checkpoint's folder in the repository; the paths of the files start there. */
  folder: z.string().optional(),
  files: z.array(
    z.object({
      file: z.string(),
      bytes: z.int(),
      sha256: z.string().optional(),
      xetHash: z.string().optional(),
      blob: z.string().optional(),
    }),
  ),
});

const storedListing = z.discriminatedUnion('format', [
  // Every listing has the refs of the whole repository, so none is lost when a store is deleted.
  listedFiles.extend({ format: z.literal(FORMAT), refs: z.array(ref) }),
  // The branches and tags that have stood for this commit at some time.
  listedFiles.extend({ format: z.literal(1), revisions: z.array(z.string()) }),
]);

type Listing = z.infer<typeof listedFiles> & { readonly refs: readonly Ref[] };

interface EarlierDownload extends Listing {
  readonly commit: string;
  /** Whether the user has asked to keep it. */
  readonly isKept: boolean;
  readonly directory: string;
}

/** The name of the store for a commit, or for one folder of it. */
export function storeName({ commit, folder }: HubRepository): string {
  if (folder === undefined) return commit;
  return `${commit}-${createHash('sha256').update(folder).digest('hex').slice(0, 12)}`;
}

/** Records which files a store is for, and tells the repository's other stores if the revision has moved. */
export async function writeListings(
  directory: string,
  { commit, folder, files }: HubRepository,
  downloads: readonly EarlierDownload[],
  revision = 'main',
): Promise<void> {
  const seen = revision === commit ? [] : [{ revision, commit, seenMs: Date.now() }];
  const known = newestRefs(downloads.flatMap(({ refs }) => refs));
  const refs = [...known.filter((each) => each.revision !== revision), ...seen];
  const isOutdated = (each: Ref): boolean => each.revision === revision && each.commit !== commit;
  for (const other of downloads) {
    if (other.refs.some(isOutdated)) await writeListing(other.directory, { ...other, refs });
  }
  await writeListing(directory, { folder, refs, files: [...files.values()] });
}

/** The latest sighting of each branch and tag. */
export function newestRefs(refs: readonly Ref[]): Ref[] {
  const oldestFirst = refs.toSorted((a, b) => a.seenMs - b.seenMs);
  return [...new Map(oldestFirst.map((each) => [each.revision, each])).values()];
}

/** A store works without a listing, so a failure is ignored. */
async function writeListing(directory: string, { folder, refs, files }: Listing): Promise<void> {
  const text = JSON.stringify({ format: FORMAT, folder, refs, files });
  await replaceFile(join(directory, LISTING_FILE), text, { mode: 0o600 }).catch(() => undefined);
}

async function readListing(directory: string, commit: string): Promise<Listing | undefined> {
  try {
    const bytes = await readAll(join(directory, LISTING_FILE));
    const stored = storedListing.parse(JSON.parse(new TextDecoder().decode(bytes)));
    if (stored.format === FORMAT) return stored;
    // Format 1 has no times, but the store of a later commit was created later.
    const seenMs = (await stat(directory)).birthtimeMs;
    return { ...stored, refs: stored.revisions.map((revision) => ({ revision, commit, seenMs })) };
  } catch {
    return undefined;
  }
}

/**
 * @param parent the repository's folder in the data directory
 * @returns the most recently used first
 */
export async function findDownloads(parent: string): Promise<EarlierDownload[]> {
  const found = [];
  for (const name of await namesIn(parent)) {
    const [directory, commit] = [join(parent, name), STORE_NAME.exec(name)?.[1]];
    if (commit === undefined) continue;
    const listing = await readListing(directory, commit);
    if (listing === undefined) continue;
    const listed = await stat(join(directory, LISTING_FILE)).catch(() => undefined);
    found.push({
      ...listing,
      commit,
      directory,
      files: listing.files.filter(({ file }) => system.isValidPath(file)),
      isKept: (await sizeOf(join(directory, TEMPORARY_MARK))) === undefined,
      usedMs: listed?.mtimeMs ?? 0,
    });
  }
  return found.sort((a, b) => b.usedMs - a.usedMs);
}

/** The names of the files of a download that are complete. */
export async function listWholeFiles({ directory, files }: EarlierDownload): Promise<string[]> {
  const whole: string[] = [];
  for (const { file, bytes } of files) {
    if ((await sizeOf(join(directory, 'files', file))) === bytes) whole.push(file);
  }
  return whole;
}

/**
 * If a new commit has the weights of an earlier one, renames that one's store. So even a stream continues, whose
 * records are valid only together with all its files. After a failure, `reuseFiles` takes what it can.
 */
export async function renameEarlierStore(
  directory: string,
  repository: HubRepository,
  downloads: readonly EarlierDownload[],
): Promise<void> {
  if ((await sizeOf(directory)) !== undefined) return;
  const earlier = downloads.find(
    (each) =>
      !each.isKept &&
      !isFolderInUse(each.directory) &&
      each.folder === repository.folder &&
      !listChanged(each, repository).some((file) => WEIGHTS.test(file)),
  );
  if (earlier === undefined || !takeFolder(earlier.directory)) return;
  try {
    // Other people's files stay where they are.
    if ((await findDownloadedFiles(earlier.directory)).foreign.length > 0) return;
    for (const file of listChanged(earlier, repository)) {
      await rm(join(earlier.directory, 'files', file), { force: true });
    }
    await rm(join(earlier.directory, LISTING_FILE), { force: true });
    await rename(earlier.directory, directory);
  } catch {
    // The earlier store is still valid.
  } finally {
    releaseFolder(earlier.directory);
  }
}

/**
 * Gives a store the files that other stores have with the same digest. They are verified like any file of an
 * earlier run.
 * @param mayMove false for a dry run, which leaves other stores as they are
 */
export async function reuseFiles(
  store: HubStore,
  repository: HubRepository,
  downloads: readonly EarlierDownload[],
  mayMove: boolean,
): Promise<void> {
  for (const earlier of downloads.filter(({ directory }) => directory !== store.directory)) {
    const other = new HubStore(earlier.directory, false, store.hashFile);
    const isTaken = mayMove && takeFolder(earlier.directory);
    try {
      for (const { same, file } of pairByDigest(earlier, repository)) {
        // A damaged file is deleted from this store, and must not come back with the next run.
        if (store.isNew) await store.linkFrom(other, same, file, { mayCopy: mayMove });
        if (isTaken) await store.movePartFrom(other, same, file);
      }
    } finally {
      if (isTaken) releaseFolder(earlier.directory);
    }
  }
  const change = store.isNew ? await describeChange(repository, downloads) : undefined;
  if (change !== undefined) repository.addNotice(change);
}

function pairByDigest(earlier: EarlierDownload, { files }: HubRepository) {
  const byDigest = new Map(earlier.files.map((file) => [contentKey(file), file]));
  return [...files.values()].flatMap((file) => {
    const same = byDigest.get(contentKey(file));
    return same !== undefined && system.isValidPath(file.file) ? [{ same, file }] : [];
  });
}

/** Explains why weights that the user has downloaded before are downloaded again. */
async function describeChange(
  repository: HubRepository,
  downloads: readonly EarlierDownload[],
): Promise<string | undefined> {
  const earlier = downloads.find(({ folder }) => folder === repository.folder);
  if (earlier === undefined) return undefined;
  const whole = new Set(await listWholeFiles(earlier));
  const file = listChanged(earlier, repository).find(
    (each) => WEIGHTS.test(each) && whole.has(each) && repository.files.has(each),
  );
  return file && `${file} has changed since commit ${earlier.commit}, so it is downloaded again`;
}

/** The files of an earlier commit that the repository now lacks, or has with other bytes. */
function listChanged(earlier: EarlierDownload, { files }: HubRepository): string[] {
  const isSame = (file: HubFile): boolean => {
    const current = files.get(file.file);
    return current !== undefined && contentKey(current) === contentKey(file);
  };
  return earlier.files.filter((file) => !isSame(file)).map(({ file }) => file);
}

function contentKey(file: HubFile): string {
  return `${file.bytes} ${digestOf(file)}`;
}
