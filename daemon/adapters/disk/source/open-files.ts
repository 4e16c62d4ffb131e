/**
 * Keeps the last few files of SOURCE open, so that a read costs one system call.
 *
 *   path ──▶ OpenFiles.use(path, action) ──▶ action(handle)
 */

import { constants } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';

interface OpenFile {
  readonly handle: Promise<FileHandle>;
  users: number;
}

export class OpenFiles {
  // Sorted by last use, the oldest first.
  readonly #files = new Map<string, OpenFile>();
  #filesMax: number;

  /** @param filesMax how many stay open; more are open only while all of them are in use */
  constructor(filesMax: number) {
    this.#filesMax = filesMax;
  }

  get count(): number {
    return this.#files.size;
  }

  /** Runs an action on the open file, which stays open until the action has ended. */
  async use<Result>(
    path: string,
    action: (handle: FileHandle) => Promise<Result>,
  ): Promise<Result> {
    const file = this.#files.get(path) ?? { handle: this.#open(path), users: 0 };
    file.users += 1;
    this.#files.delete(path);
    this.#files.set(path, file);
    try {
      return await action(await file.handle);
    } finally {
      file.users -= 1;
      await this.#closeOldest();
    }
  }

  async closeFile(path: string): Promise<void> {
    const file = this.#files.get(path);
    this.#files.delete(path);
    if (file !== undefined) await closeQuietly(file);
  }

  /** A stopped run may still read afterwards, so from now on each read closes its own file. */
  async close(): Promise<void> {
    this.#filesMax = 0;
    const files = [...this.#files.values()];
    this.#files.clear();
    await Promise.all(files.map(closeQuietly));
  }

  async #open(path: string): Promise<FileHandle> {
    try {
      // Without O_NONBLOCK, opening a pipe in the file's place would wait until someone writes to it.
      return await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
    } catch (error) {
      this.#files.delete(path);
      throw error;
    }
  }

  async #closeOldest(): Promise<void> {
    for (const [path, file] of this.#files) {
      if (this.#files.size <= this.#filesMax) return;
      if (file.users > 0) continue;
      this.#files.delete(path);
      await closeQuietly(file);
    }
  }
}

// The caller has already seen any error from opening it; closing a file that was only read loses nothing.
async function closeQuietly({ handle }: OpenFile): Promise<void> {
  await handle.then(
    (opened) => opened.close(),
    () => undefined,
  );
}
