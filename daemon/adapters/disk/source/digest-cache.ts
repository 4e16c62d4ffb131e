/**
 * Caches the SHA-256 of files, because hashing 50 GB takes minutes.
 *
 *   path, size, mtime, ctime, inode ──▶ find / remember ──▶ one JSON file
 *
 * It can be deleted at any time; a damaged cache counts as empty.
 */

import { readFile, stat } from 'node:fs/promises';
import { Mutex } from '../../../util/mutex.ts';
import { replaceFile } from '../whole-file.ts';
import type { FileIdentity } from './file-identity.ts';

type Entries = Map<string, string>;

// A thousand models of a hundred files; the oldest entries are dropped.
const ENTRIES_MAX = 100_000;
// 100000 entries of 300 bytes.
const CACHE_BYTES_MAX = 64_000_000;
const hex = /^[0-9a-f]{64}$/;

export class DigestCache {
  readonly #file: string;
  // Each write reads the file first, so that two runs add to one cache.
  readonly #turns = new Mutex();

  /** @param file path of the JSON file; its directory exists */
  constructor(file: string) {
    this.#file = file;
  }

  /** The digest of the file at `path`, if it is known for this very identity. */
  async find(path: string, identity: FileIdentity): Promise<string | undefined> {
    return (await this.#turns.run(() => this.#read())).get(keyOf(path, identity));
  }

  /** If the disk refuses, this run continues, and the next one hashes the file again. */
  async remember(path: string, identity: FileIdentity, digest: string): Promise<void> {
    await this.#turns.run(() => this.#add(keyOf(path, identity), digest)).catch(() => undefined);
  }

  async #read(): Promise<Entries> {
    try {
      if ((await stat(this.#file)).size > CACHE_BYTES_MAX) return new Map();
      const entries: unknown = JSON.parse(await readFile(this.#file, 'utf8'));
      return Array.isArray(entries) ? new Map(entries.filter(isEntry)) : new Map();
    } catch {
      return new Map();
    }
  }

  async #add(key: string, digest: string): Promise<void> {
    const entries = await this.#read();
    entries.delete(key);
    entries.set(key, digest);
    const lines = [...entries].slice(-ENTRIES_MAX).map((entry) => JSON.stringify(entry));
    // Two runs may write at the same time.
    await replaceFile(this.#file, `[${lines.join(',\n')}]\n`, { mode: 0o600 });
  }
}

/** A program can restore the mtime after a write, but not the ctime. */
function keyOf(path: string, { bytes, mtimeNs, ctimeNs, inode }: FileIdentity): string {
  return [bytes, mtimeNs, ctimeNs, inode, path].join(' ');
}

function isEntry(entry: unknown): entry is [string, string] {
  if (!Array.isArray(entry) || entry.length !== 2) return false;
  const [key, digest]: unknown[] = entry;
  return typeof key === 'string' && typeof digest === 'string' && hex.test(digest);
}
