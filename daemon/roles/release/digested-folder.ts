/**
 * Writes files of a release, and collects their lines for the lockfile.
 *
 *   name, content ──▶ put ──▶ FolderFiles, and { file, bytes, sha256 }
 */

import type { PureLock } from '../../../proto/formats/lockfile.ts';
import type { FolderFiles, Kernels } from '../../ports/index.ts';

type Digested = PureLock['files'][number];

/** Remembers the files that it has written, sorted by name. */
export class DigestedFolder {
  readonly raw: FolderFiles;
  readonly #kernels: Pick<Kernels, 'sha256'>;
  readonly #files = new Map<string, Digested>();

  constructor(folder: FolderFiles, kernels: Pick<Kernels, 'sha256'>) {
    this.raw = folder;
    this.#kernels = kernels;
  }

  get files(): Digested[] {
    return [...this.#files.values()].sort((a, b) => (a.file < b.file ? -1 : 1));
  }

  async put(file: string, content: string | Uint8Array): Promise<string> {
    const bytes = typeof content === 'string' ? encoded(content) : content;
    const sha256 = (await this.#kernels.sha256(bytes)).toHex();
    await this.raw.write(file, bytes);
    this.#files.set(file, { file, bytes: bytes.length, sha256 });
    return sha256;
  }
}

export function encoded(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
