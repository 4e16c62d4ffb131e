/**
 * Finds files that Hugging Face's own tools have downloaded; read-only.
 *
 *   models--org--name/{refs, blobs, snapshots/<commit>} ──▶ HubCache ──▶ commit, files, their paths
 *
 * A blob's name is the digest that the hub lists for the file. A snapshot consists of links to
 * blobs, or of the files themselves if the file system has no links. A blob may be a link in turn, into a
 * store that repositories share, where it has another name. Read next: hub-source.ts.
 */

import { readdir, readFile, readlink, realpath, stat } from 'node:fs/promises';
import { basename, join, relative } from 'node:path';
import {
  findMissingFiles,
  hasChatTemplate,
  type MissingFiles,
} from '../disk/source/check-hf-download.ts';
import { readTree } from '../disk/source/hf-records.ts';
import { system } from '../system/system.ts';
import { COMMIT, digestOf, fileOfEntry, type HubFile, type Ref } from './hub-file.ts';

type HashFile = (path: string) => Promise<Uint8Array>;

const TEMPLATE = 'chat_template.jinja';
const SHA256 = /^[0-9a-f]{64}$/;
// Larger files are in LFS.
const GIT_BYTES_MAX = 10 << 20;

export class HubCache {
  readonly #directory: string;

  /** @param repository `org/name` */
  constructor(cache: string, repository: string) {
    this.#directory = join(cache, `models--${repository.replace('/', '--')}`);
  }

  /** The commit of a branch or tag when somebody last asked the hub, and a time at which that was true. */
  async refOf(revision: string): Promise<Ref | undefined> {
    if (!system.isValidPath(revision)) return undefined;
    const path = join(this.#directory, 'refs', revision);
    const commit = (await orNothing(readFile(path, 'utf8')))?.trim();
    if (commit === undefined || !COMMIT.test(commit)) return undefined;
    return { revision, commit, seenMs: (await orNothing(stat(path)))?.mtimeMs ?? 0 };
  }

  /** The commit of a revision, if the cache has a snapshot of it. */
  async commitOf(revision: string): Promise<string | undefined> {
    const commit = COMMIT.test(revision) ? revision : (await this.refOf(revision))?.commit;
    return commit && (await orNothing(stat(this.#snapshot(commit)))) && commit;
  }

  /** The files of a commit that are there; some may be missing. */
  async files(commit: string, hashFile: HashFile): Promise<ReadonlyMap<string, HubFile>> {
    const files = new Map<string, HubFile>();
    const root = this.#snapshot(commit);
    for (const entry of await readdir(root, { recursive: true, withFileTypes: true })) {
      const place = join(entry.parentPath, entry.name);
      const found = await orNothing(stat(place));
      if (found?.isFile() !== true) continue;
      const { size } = found;
      const named = basename((await orNothing(readlink(place))) ?? '');
      // Where commits are SHA-256, so are the ids of small files, which are not those of their content.
      const isNamed = COMMIT.test(named) && !(SHA256.test(commit) && size <= GIT_BYTES_MAX);
      const oid = isNamed ? named : (await hashFile(place)).toHex();
      const digest = SHA256.test(oid) ? { lfs: { oid, size } } : { oid };
      const path = system.toPortablePath(relative(root, place));
      files.set(path, fileOfEntry({ path, size, ...digest }));
    }
    return files;
  }

  /** The files of a commit that change a GGUF and are not there. */
  async findMissing(
    commit: string,
    present: ReadonlyMap<string, HubFile>,
  ): Promise<MissingFiles & { readonly mayLackTemplate?: boolean }> {
    const snapshot = this.#snapshot(commit);
    const tree = await readTree(join(this.#directory, 'trees', `${commit}.json`));
    if (tree !== undefined) return await findMissingFiles(snapshot, tree, present);
    // Older tools record no list, but only the files that the hub has denied having.
    const denied = await orNothing(stat(join(this.#directory, '.no_exist', commit, TEMPLATE)));
    const isKnown = denied !== undefined || (await hasChatTemplate(snapshot, present));
    return { essential: [], optional: [], mayLackTemplate: !isKnown && present.has('config.json') };
  }

  /** The commits that have a snapshot. */
  async commits(): Promise<string[]> {
    const names = await orNothing(readdir(join(this.#directory, 'snapshots')));
    return (names ?? []).filter((name) => COMMIT.test(name)).sort();
  }

  /** The paths in a snapshot, without their digests. */
  async paths(commit: string): Promise<string[]> {
    const paths = await orNothing(readdir(this.#snapshot(commit), { recursive: true }));
    return (paths ?? []).map((path) => system.toPortablePath(path));
  }

  /** The path of a file with this name and size; the caller compares its digest. */
  async pathOf(listed: HubFile, commit: string): Promise<string | undefined> {
    const { file, bytes } = listed;
    const blob = join(this.#directory, 'blobs', digestOf(listed));
    for (const path of [blob, join(this.#snapshot(commit), file)]) {
      const found = await orNothing(stat(path));
      if (found?.isFile() === true && found.size === bytes) return realpath(path);
    }
    return undefined;
  }

  #snapshot(commit: string): string {
    return join(this.#directory, 'snapshots', commit);
  }
}

async function orNothing<Result>(work: Promise<Result>): Promise<Result | undefined> {
  return work.catch(() => undefined);
}
