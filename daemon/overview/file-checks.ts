/** Checks whether a file on the disk is still the one that a run has written. */

import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { pipeline } from 'node:stream/promises';
import type { FileState } from '../../proto/page/answers.ts';

export interface WrittenFile {
  readonly path: string;
  readonly bytes: number;
  readonly sha256: string;
}

const READ_BYTES = 1024 * 1024;

export class FileChecks {
  /** By path: the outcome of hashing the file while it had this version. */
  readonly #hashed = new Map<string, { readonly version: string; state: FileState }>();
  readonly #closing = new AbortController();
  /** Hashes one file at a time. */
  #queue: Promise<unknown> = Promise.resolve();

  /**
   * A file of the right size that was touched after the run is hashed in the background, and is `checking` meanwhile.
   * @param ended ISO 8601: the end of the run
   */
  async check(file: WrittenFile, ended: string): Promise<FileState> {
    const found = await stat(file.path).catch(() => undefined);
    if (found === undefined) return 'missing';
    if (!found.isFile() || found.size !== file.bytes) return 'changed';
    // Renaming another file into its place changes only the ctime.
    if (Math.max(found.mtimeMs, found.ctimeMs) <= Date.parse(ended)) return 'intact';
    const version = [file.sha256, found.ino, found.mtimeMs, found.ctimeMs].join();
    const known = this.#hashed.get(file.path);
    if (known?.version === version) return known.state;
    const entry = { version, state: 'checking' as FileState };
    this.#hashed.set(file.path, entry);
    this.#queue = this.#queue.then(async () => {
      if (this.#hashed.get(file.path) !== entry) return;
      const digest = await this.#hash(file.path).catch(() => undefined);
      entry.state = digest === file.sha256 ? 'intact' : 'changed';
    });
    return entry.state;
  }

  close(): void {
    this.#closing.abort();
  }

  async #hash(path: string): Promise<string> {
    const hash = createHash('sha256');
    const { signal } = this.#closing;
    await pipeline(createReadStream(path, { highWaterMark: READ_BYTES }), hash, { signal });
    return hash.digest('hex');
  }
}
