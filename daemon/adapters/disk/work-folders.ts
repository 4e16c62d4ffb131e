/**
 * Keeps track of the folders in which runs store their downloads and sums, if the data directory's drive is short.
 *
 *   DIR/work-folders ──▶ OUT/.quantd-work-<random>/{hub,measurements,leaves}
 *
 * A folder is on the list before it exists, so a crash leaves none that `clean` does not know. Its name is random,
 * so nobody else can have prepared it.
 */

import { randomBytes } from 'node:crypto';
import { lstat, mkdir, rmdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import * as z from 'zod';
import type { DurableFiles } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import { system } from '../system/system.ts';
import { openDurableFiles, readText } from './durable-files.ts';
import { makeFolder } from './make-folder.ts';
import { diskFault } from './output-faults.ts';

export const WORK_FOLDERS_FILE = 'work-folders';

const PARTS = ['hub', 'measurements', 'leaves'];

const workFolder = z.object({
  /** The source and the output that it is for. */
  key: z.string(),
  path: z.string(),
  /** False if the source was in the data directory already, and stays there. */
  hasDownloads: z.boolean(),
});
export type WorkFolder = z.infer<typeof workFolder>;

const workFoldersFile = z.object({ version: z.literal(1), folders: z.array(workFolder) });

export class WorkFolders {
  readonly #dataDirectory: string;
  readonly #files: DurableFiles;
  readonly #turns = new Mutex();
  readonly #users = new Set<{ readonly key: string }>();

  constructor(dataDirectory: string) {
    this.#dataDirectory = dataDirectory;
    this.#files = openDurableFiles(dataDirectory);
  }

  /** The folders that are there now. One on an unplugged drive stays on the list. */
  async list(): Promise<WorkFolder[]> {
    const folders = await this.#read();
    const found = await Promise.all(folders.map(({ path }) => isFolder(path)));
    return folders.filter((_, at) => found[at]);
  }

  /** Until `release` is called, the folder of this key is not removed, even if it is empty. */
  async use(key: string): Promise<{ folder: WorkFolder | undefined; release: () => void }> {
    const user = { key };
    this.#users.add(user);
    const folders = await this.#turns.run(() => this.list());
    const folder = folders.find((each) => each.key === key);
    return { folder, release: () => this.#users.delete(user) };
  }

  /**
   * Makes the folder of this key in `parent`, unless it has one.
   * @returns `isPrivate` is false on a file system without permissions
   */
  add(
    key: string,
    parent: string,
    hasDownloads: boolean,
  ): Promise<{ folder: WorkFolder; isPrivate: boolean }> {
    return this.#turns.run(async () => {
      const known = (await this.list()).find((each) => each.key === key);
      const path = known?.path ?? join(parent, `.quantd-work-${randomBytes(6).toString('hex')}`);
      const folder = { key, path, hasDownloads };
      await this.#write([...(await this.#read()).filter((each) => each.path !== path), folder]);
      try {
        await makeFolder(parent);
        if (known === undefined) await mkdir(path, { mode: 0o700 });
        return { folder, isPrivate: await system.restrictToOwner(path) };
      } catch (error) {
        throw diskFault(error, parent);
      }
    });
  }

  /** Removes the folders that are empty and unused. Never rejects. */
  removeEmpty(): Promise<void> {
    return this.#turns.run(async () => {
      const folders = await this.#read();
      const left: WorkFolder[] = [];
      for (const folder of folders) {
        const isUsed = [...this.#users].some(({ key }) => key === folder.key);
        if (isUsed || !(await removeIfEmpty(folder.path))) left.push(folder);
      }
      if (left.length < folders.length) await this.#write(left).catch(() => undefined);
    });
  }

  async #read(): Promise<WorkFolder[]> {
    try {
      const text = await readText(this.#files, WORK_FOLDERS_FILE);
      return workFoldersFile.parse(JSON.parse(text)).folders;
    } catch {
      return [];
    }
  }

  async #write(folders: readonly WorkFolder[]): Promise<void> {
    const text = JSON.stringify({ version: 1, folders });
    await this.#files.write(WORK_FOLDERS_FILE, Buffer.from(text)).catch((error: unknown) => {
      throw diskFault(error, this.#dataDirectory);
    });
  }
}

/** A link, or another user's folder, may have taken the name of one that was deleted. */
async function isFolder(path: string): Promise<boolean> {
  const [found, parent] = await Promise.all(
    [path, dirname(path)].map((each) => lstat(each).catch(() => undefined)),
  );
  // A file system without owners reports the same one for all files.
  const owners = [process.getuid?.() ?? found?.uid, parent?.uid];
  return found?.isDirectory() === true && owners.includes(found.uid);
}

/** @returns whether the folder is gone for good */
async function removeIfEmpty(path: string): Promise<boolean> {
  if (await isFolder(path)) {
    for (const folder of [...PARTS.map((part) => join(path, part)), path])
      await rmdir(folder).catch(() => undefined);
  }
  const [found, parent] = await Promise.all(
    [path, dirname(path)].map((each) => lstat(each).catch(() => undefined)),
  );
  return found === undefined && parent !== undefined;
}
