/**
 * Reads what `hf download` has recorded about the files that it left in a folder.
 *
 *   in a cache       models--ORG--NAME/trees/COMMIT.json, and the name of the blob behind each link
 *   in a --local-dir .cache/huggingface/trees/COMMIT.json, and download/FILE.metadata beside it
 *
 * A tree lists every file of the repository, also those that a filter has left out. Older versions of hf write none.
 */

import { lstat, readFile, readlink, stat } from 'node:fs/promises';
import { basename, dirname, join, relative } from 'node:path';
import * as z from 'zod';
import { system } from '../../system/system.ts';
import { namesIn } from '../file-access.ts';

export interface RecordedDigest {
  /** The SHA-256 of a file in LFS, or git's object id of another. */
  readonly digest: string;
  /** When the download ended, if that is known. */
  readonly downloadedMs?: number | undefined;
}

export interface HfRecords {
  /** The repository's files below the folder; undefined if no list was recorded. */
  readonly tree: Tree | undefined;
  findDigest(file: string): Promise<RecordedDigest | undefined>;
}

const treeFile = z.object({
  format_version: z.literal(1),
  files: z.record(
    z.string(),
    z.object({ size: z.number(), blob_id: z.string(), lfs_sha256: z.string().nullish() }),
  ),
});
export type Tree = ReadonlyMap<string, z.infer<typeof treeFile>['files'][string]>;

// A list of 100,000 files.
const TREE_BYTES_MAX = 32 << 20;
const METADATA_BYTES_MAX = 1024;
// A checkpoint may be in a folder of its repository.
const FOLDERS_UP_MAX = 3;
const DIGEST = /^(?:[0-9a-f]{40}|[0-9a-f]{64})$/;
const SNAPSHOT = /[/\\]models--[^/\\]+[/\\]snapshots[/\\][0-9a-f]+$/;

/** @returns undefined if the file is missing, or has another format */
export async function readTree(path: string): Promise<Tree | undefined> {
  try {
    const { files } = treeFile.parse(JSON.parse((await readText(path, TREE_BYTES_MAX)) ?? ''));
    return new Map(Object.entries(files));
  } catch {
    return undefined;
  }
}

/** @returns undefined if `hf download` has not written this folder */
export async function openHfRecords(folder: string): Promise<HfRecords | undefined> {
  for (let [top, up] = [folder, 0]; up <= FOLDERS_UP_MAX; [top, up] = [dirname(top), up + 1]) {
    const prefix = up === 0 ? '' : `${system.toPortablePath(relative(top, folder))}/`;
    if (SNAPSHOT.test(top)) return await openSnapshot(top, prefix);
    const records = join(top, '.cache', 'huggingface');
    if ((await namesIn(records).catch(() => [])).length > 0)
      return await openLocalDir(records, prefix);
  }
  return undefined;
}

async function openSnapshot(snapshot: string, prefix: string): Promise<HfRecords> {
  const path = join(snapshot, '..', '..', 'trees', `${basename(snapshot)}.json`);
  const tree = below(await readTree(path), prefix);
  return {
    tree,
    findDigest: async (file) => {
      const link = join(snapshot, prefix, file);
      const name = basename(await readlink(link).catch(() => ''));
      if (DIGEST.test(name)) return { digest: name, downloadedMs: (await lstat(link)).mtimeMs };
      // Without links, as on Windows, a snapshot has the files themselves.
      const listed = tree?.get(file);
      return listed && { digest: listed.lfs_sha256 ?? listed.blob_id };
    },
  };
}

async function openLocalDir(records: string, prefix: string): Promise<HfRecords> {
  const readMetadata = async (file: string) => {
    const path = join(records, 'download', `${prefix}${file}.metadata`);
    const [commit = '', digest = '', seconds] =
      (await readText(path, METADATA_BYTES_MAX))?.split(/\r?\n/) ?? [];
    const isValid = DIGEST.test(commit) && DIGEST.test(digest);
    return isValid ? { commit, digest, downloadedMs: 1000 * Number(seconds) } : undefined;
  };
  // The folder may have been filled from several commits.
  const config = (await readMetadata('config.json')) ?? (await readMetadata('adapter_config.json'));
  const tree = config && (await readTree(join(records, 'trees', `${config.commit}.json`)));
  return { tree: below(tree, prefix), findDigest: readMetadata };
}

function below(tree: Tree | undefined, prefix: string): Tree | undefined {
  if (tree === undefined) return undefined;
  const inside = [...tree].filter(([file]) => file.startsWith(prefix));
  return new Map(inside.map(([file, entry]) => [file.slice(prefix.length), entry]));
}

async function readText(path: string, bytesMax: number): Promise<string | undefined> {
  const found = await stat(path).catch(() => undefined);
  if (found?.isFile() !== true || found.size > bytesMax) return undefined;
  return await readFile(path, 'utf8').catch(() => undefined);
}
