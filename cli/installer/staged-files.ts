/** Writes files under temporary names and renames them at the end, so that a full disk changes nothing. */

import { copyFileSync, existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { rename } from '../system/files.ts';

const stagedName = (path: string): string => `${path}.${process.pid}.new`;

export class StagedFiles {
  readonly #paths: string[] = [];
  readonly #newFolders: string[] = [];

  makeFolder(path: string): void {
    const first = mkdirSync(path, { recursive: true });
    if (first !== undefined) this.#newFolders.push(first);
  }

  writeText(path: string, text: string, mode = 0o644): void {
    writeFileSync(this.#stage(path), text, { mode });
  }

  copy(from: string, path: string): void {
    copyFileSync(from, this.#stage(path));
  }

  /** Renames the files in the order in which they were staged. */
  async commit(): Promise<void> {
    for (const path of this.#paths) {
      // Windows lets a running program be renamed, but not replaced.
      if (path.endsWith('.exe') && existsSync(path)) await rename(path, `${path}.old`);
      await rename(stagedName(path), path);
    }
  }

  discard(): void {
    for (const path of [...this.#paths.map(stagedName), ...this.#newFolders])
      rmSync(path, { recursive: true, force: true });
  }

  #stage(path: string): string {
    this.makeFolder(dirname(path));
    this.#paths.push(path);
    return stagedName(path);
  }
}
