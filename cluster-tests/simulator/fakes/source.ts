/**
 * Fake source: the bytes of a made-up model, as a directory that takes time to read.
 */

import type { Source } from '../../../daemon/ports/index.ts';
import { assert } from '../../../daemon/util/assert.ts';
import { SourceModified } from '../../../proto/source-changed.ts';
import type { Rng } from '../rng.ts';
import { sha256Hex } from '../sha256.ts';
import type { Process, World } from '../world.ts';
import { SOURCE } from './coordinator-files.ts';

/** Another program that overwrites the weights, and later restores them. It outlives the coordinator's processes. */
export class SourceWriter {
  /** The time at which the original bytes are back. It stands for the files' mtime too. */
  restoredMs = 0;
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  get isChanged(): boolean {
    return this.#world.nowMs < this.restoredMs;
  }

  overwrite(forMs: number): void {
    this.#world.tell(() => `the source is overwritten for ${forMs} ms`);
    this.restoredMs = Math.max(this.restoredMs, this.#world.nowMs) + forMs;
  }

  /** The user follows the hint of QD-6208 before running the command again. */
  async waitUntilRestored(process: Process): Promise<void> {
    while (this.isChanged)
      await process.later(this.restoredMs - this.#world.nowMs, 'restore source', () => undefined);
  }
}

/** Like the real source, it checks its own reads. Mapped weights (forward.ts) are for the roles to check. */
export function fakeSource(
  process: Process,
  rng: Rng,
  files: ReadonlyMap<string, Uint8Array>,
  writer?: SourceWriter,
): Source {
  const pinned = writer?.restoredMs;
  const check = async (file: string): Promise<void> => {
    if (writer?.restoredMs !== pinned) throw new SourceModified(file);
  };
  const contentOf = (file: string): Uint8Array => {
    const content = files.get(file);
    assert(content !== undefined, `the source has ${file}`);
    return content;
  };
  return {
    list: () =>
      process.later(1, 'list source', () =>
        [...files].map(([file, { length }]) => ({ file, bytes: length })),
      ),
    read: async (file, offset, into, signal) => {
      signal?.throwIfAborted();
      const content = contentOf(file);
      assert(offset + into.length <= content.length, `${file} ends after what is read`);
      await process.later(rng.skewed(0, 20), `read ${file}`, () => {
        into.set(content.subarray(offset, offset + into.length));
        if (writer?.isChanged) into.fill(0);
      });
      await check(file);
    },
    digest: (file) => process.later(5, `digest ${file}`, () => sha256Hex(contentOf(file))),
    checkUnchanged: async (file) => {
      if (file === undefined) await process.later(1, 'check source', () => undefined);
      await check(file ?? SOURCE);
    },
    path: (file) => `${SOURCE}/${file}`,
    close: () => Promise.resolve(),
  };
}
