/**
 * Tells the files that quantd has stored in the data directory from everything else that its owner keeps there.
 *
 *   folder of a result ──▶ findOwnFiles ──▶ removeOwnFiles: those files, and the folders that this leaves empty
 *
 * Nothing in the data directory is deleted recursively, and a folder's name alone proves nothing. A file is quantd's if
 * both it and its folder are named by digests, if a journal, a lockfile or a download's listing names it, or if it has its checksum.
 */

import { constants, type Dirent } from 'node:fs';
import { lstat, open, readdir, readFile, rmdir } from 'node:fs/promises';
import { basename, dirname, join, posix } from 'node:path';
import * as z from 'zod';
import { LOCK_FILE } from '../../../proto/formats/lockfile.ts';
import { OUTPUT_RECORDS_FILE } from '../../../proto/formats/output-records.ts';
import { DIGEST_BYTES } from '../../../proto/peer/peer-messages.ts';
import { GRAM_INDEX, GRAM_KEPT } from '../../../proto/reports/held-data.ts';
import { checksum } from '../../util/checksum.ts';
import { rm } from '../system/files.ts';
import { sizeOf } from './file-access.ts';
import { isTemporaryName } from './whole-file.ts';

/** The files of a download's folder that describe it. */
export const LISTING_FILE = 'listing.json';
/** The user did not want to keep the source: whatever is there is left over. */
export const TEMPORARY_MARK = 'temporary';
/** The source's run has finished, at the time of this file. */
export const CACHED_MARK = 'cached';

/** An imatrix takes a few megabytes for a dense model, and a few hundred for the largest models. */
export const CACHE_BYTES_MAX: number = 1024 ** 3;

const DIGEST = /^[0-9a-f]{32,64}$/;
/** The files of Gram matrices, uploads and assignments that are not named by a digest. */
const RECORDS = new Set([GRAM_INDEX, GRAM_KEPT, 'addresses', 'parts', 'delivery', 'finished']);
const UNFINISHED = /(\.\d+)?\.part$/;
// A commit, the digest of a folder in it, and the suffix of a dry run or of an interrupted deletion.
const DOWNLOAD = /^[0-9a-f]{40,64}(-[0-9a-f]{12})?(\.[0-9a-f-]{36})?(\.old)?$/;
const DOWNLOADED = [
  /^(?:files|borrowed)\/(.+)$/,
  /^parts\/(.+)\.(?:part|leaves)$/,
  /^segments\/(.+)\/\d+-\d+\.(?:part|leaves)$/,
];
const OUTPUT_STATE =
  /^(lock|lock-owner|outputs\.json|card-head\.yaml|.+\.(runs|runs\.new|replaces))$/;
/** An assignment's directory of outputs has these files too, which neither a journal nor its lockfile names. */
const UNLISTED =
  /^(attestations\.ndjson|README\.md|SHA256SUMS|quantd\.lock\.json(\.sig)?|.+\.toml)$/;

const fileList = z.array(z.object({ file: z.string() })).default([]);
const listing = z.object({ files: fileList.unwrap() }).transform(({ files }) => files);
const lockedFiles = z
  .object({
    lock: z.object({ files: fileList, imatrix: z.object({ file: z.string() }).optional() }),
    run: z.object({ files: fileList }),
  })
  .transform(({ lock, run }) => [
    ...lock.files,
    ...run.files,
    ...(lock.imatrix ? [lock.imatrix] : []),
  ]);

export const isDigest = (name: string): boolean => DIGEST.test(name);

/** The contents of a folder, as relative paths with slashes. */
export interface FolderContents {
  readonly own: readonly string[];
  readonly foreign: readonly string[];
}

/** Whether quantd gives this name to a file of a result, finished or not. */
export function isResultName(name: string): boolean {
  const finished = name.replace(UNFINISHED, '');
  return isDigest(finished) || RECORDS.has(finished) || isTemporaryName(name);
}

/** @param folder of sums, pieces, placements, an upload, an assignment, or outputs for another machine */
export async function findOwnFiles(folder: string): Promise<FolderContents> {
  if (!isDigest(basename(folder))) return { own: [], foreign: [] };
  const paths = await listTree(folder);
  const all = new Set(paths);
  const locked = new Set<string>();
  for (const lock of paths.filter((path) => path.endsWith(`-GGUF/${LOCK_FILE}`))) {
    for (const file of (await readListedFiles(join(folder, lock), lockedFiles)) ?? [])
      locked.add(posix.join(posix.dirname(lock), file));
  }
  return partition(paths, (path) => isResultName(path) || isOutput(path, all) || locked.has(path));
}

/** An output has a journal in the `.quantd` of its directory, which is one level up for the parts of a split file. */
function isOutput(path: string, all: ReadonlySet<string>): boolean {
  const [folder, name] = [posix.dirname(path), posix.basename(path)];
  if (posix.basename(folder) === '.quantd') return OUTPUT_STATE.test(name) || isTemporaryName(name);
  if (UNLISTED.test(name) && all.has(posix.join(folder, OUTPUT_RECORDS_FILE))) return true;
  const record = `${name.replace(/\.part$/, '')}.runs`;
  return [folder, posix.dirname(folder)].some((directory) =>
    [record, `${record}.new`].some((each) => all.has(posix.join(directory, '.quantd', each))),
  );
}

/** @param folder of one commit of a repository */
export async function findDownloadedFiles(folder: string): Promise<FolderContents> {
  if (!DOWNLOAD.test(basename(folder))) return { own: [], foreign: [] };
  const paths = await listTree(folder);
  const listed = await readListedFiles(join(folder, LISTING_FILE), listing);
  const isMarked = (await sizeOf(join(folder, TEMPORARY_MARK))) === 0;
  if (listed === undefined && !isMarked) return { own: [], foreign: paths };
  const state = [LISTING_FILE, TEMPORARY_MARK, CACHED_MARK, 'records/download'];
  const isOwn = (path: string): boolean => {
    const [file] = DOWNLOADED.flatMap((pattern) => pattern.exec(path)?.[1] ?? []);
    // The listing cannot be written on a full disk, and a download works without it.
    if (file !== undefined) return listed?.has(file) ?? true;
    return state.includes(path.replace(UNFINISHED, '')) || isTemporaryName(posix.basename(path));
  };
  return partition(paths, isOwn);
}

async function readListedFiles(
  path: string,
  schema: typeof listing | typeof lockedFiles,
): Promise<ReadonlySet<string> | undefined> {
  try {
    const files = schema.parse(JSON.parse(await readFile(path, 'utf8')));
    return new Set(files.map(({ file }) => file));
  } catch {
    return undefined;
  }
}

/** The answers of `isCachedResult`, by path, size and time, since each costs a read of the file. */
const checked = new Map<string, boolean>();
const CHECKED_MAX = 10_000;

/** @returns the paths of the finished imatrices and scores in a cache */
export async function listCachedResults(directory: string): Promise<string[]> {
  const paths: string[] = [];
  for (const { name } of await listEntries(directory)) {
    if (await isCachedResult(join(directory, name))) paths.push(join(directory, name));
  }
  return paths;
}

/** Such a result has no folder of its own, so only its checksum tells it from another file with such a name. */
export async function isCachedResult(path: string): Promise<boolean> {
  const name = basename(path);
  const found = await lstat(path).catch(() => undefined);
  if (!found?.isFile() || found.size > CACHE_BYTES_MAX) return false;
  if (isTemporaryName(name)) return true;
  if (!isDigest(name.replace(UNFINISHED, ''))) return false;
  // A result that was withdrawn is empty, and one that was being written has no valid checksum.
  if (found.size === 0 || !isDigest(name)) return true;
  const key = `${path} ${found.size} ${found.mtimeMs}`;
  const isOwn = checked.get(key) ?? (await hasChecksum(path).catch(() => false));
  if (checked.size === CHECKED_MAX) checked.clear();
  checked.set(key, isOwn);
  return isOwn;
}

async function hasChecksum(path: string): Promise<boolean> {
  // The time of the last access says which result to evict first.
  const file = await open(path, constants.O_RDONLY | (constants.O_NOATIME ?? 0));
  const bytes = await file.readFile().finally(() => file.close());
  return bytes.subarray(0, DIGEST_BYTES).equals(checksum(bytes.subarray(DIGEST_BYTES)));
}

/**
 * Deletes these files of a folder, and then the folders that are empty.
 * @param isWanted asked before each file
 */
export async function removeOwnFiles(
  folder: string,
  paths: readonly string[],
  isWanted: () => boolean = () => true,
): Promise<void> {
  // After a crash, the rest must still be recognized.
  const isProof = (path: string): boolean =>
    [LISTING_FILE, TEMPORARY_MARK].includes(path) ||
    path.endsWith(LOCK_FILE) ||
    /(^|\/)\.quantd\//.test(path);
  const { own: proofs, foreign: others } = partition(paths, isProof);
  for (const path of [...others, ...proofs]) {
    if (!isWanted()) return;
    await rm(join(folder, path), { force: true });
  }
  if (isWanted()) await removeEmptyFolders(folder);
}

export async function removeResults(folder: string): Promise<void> {
  await removeOwnFiles(folder, (await findOwnFiles(folder)).own);
}

/** Also removes the repository's folder, if this was its only commit here. */
export async function removeDownload(folder: string, isWanted?: () => boolean): Promise<void> {
  await removeOwnFiles(folder, (await findDownloadedFiles(folder)).own, isWanted);
  await rmdir(dirname(folder)).catch(() => undefined);
}

async function removeEmptyFolders(folder: string): Promise<void> {
  for (const entry of await listEntries(folder)) {
    if (entry.isDirectory()) await removeEmptyFolders(join(folder, entry.name));
  }
  await rmdir(folder).catch(() => undefined);
}

/** Lists everything but folders, and follows no link. */
async function listTree(folder: string): Promise<string[]> {
  const lists = (await listEntries(folder)).map(async (entry) => {
    if (!entry.isDirectory()) return [entry.name];
    return (await listTree(join(folder, entry.name))).map((path) => `${entry.name}/${path}`);
  });
  return (await Promise.all(lists)).flat();
}

function listEntries(folder: string): Promise<Dirent[]> {
  return readdir(folder, { withFileTypes: true }).catch(() => []);
}

function partition(paths: readonly string[], isOwn: (path: string) => boolean): FolderContents {
  return { own: paths.filter(isOwn), foreign: paths.filter((path) => !isOwn(path)) };
}
