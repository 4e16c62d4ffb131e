/**
 * A cache of results in the data directory that later runs can reuse.
 *
 *   DIR/<id>      written whole; its mtime and atime show when it was written and last used
 *
 * Nothing depends on them. If together they take too much space, the least recently used are deleted, and so is
 * any that has long been unused.
 */

import { mkdir, readdir, readFile, stat, utimes } from 'node:fs/promises';
import { join } from 'node:path';
import type { FinishedFiles } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { rm } from '../system/files.ts';
import { CACHE_BYTES_MAX, isCachedResult, isResultName } from './own-files.ts';
import { replaceFile } from './whole-file.ts';

const UNUSED_MS_MAX = 90 * 24 * 3600 * 1000;
const NAME = /^[0-9a-f]{32}$/;

export function openFinishedFiles(
  directory: string,
  bytesMax: number = CACHE_BYTES_MAX,
): FinishedFiles {
  const path = (id: string): string => {
    assert(NAME.test(id), `${id} is no id of ours`);
    return join(directory, id);
  };
  return {
    find: async (id) => {
      try {
        const bytes = await readFile(path(id));
        const { mtime: writtenAt } = await stat(path(id));
        // On a read-only disk the time of the last use stays unknown.
        await utimes(path(id), new Date(), writtenAt).catch(() => undefined);
        return { bytes, writtenAt };
      } catch {
        return undefined;
      }
    },
    keep: async (id, bytes) => {
      // Its caller may delete what the result was made from, unless it learns of this.
      if (bytes.length > bytesMax) throw new RangeError('the cache is too small for this result');
      await mkdir(directory, { recursive: true, mode: 0o700 });
      await makeSpace(directory, bytesMax - bytes.length);
      await replaceFile(path(id), bytes, { mode: 0o600 });
    },
  };
}

/** Deletes files that are too old, and the least recently used until the rest fits in `bytesMax`. */
async function makeSpace(directory: string, bytesMax: number): Promise<void> {
  const files = await Promise.all(
    (await readdir(directory)).filter(isResultName).map(async (name) => {
      const path = join(directory, name);
      const { size, atimeMs } = await stat(path);
      return { path, size, atimeMs };
    }),
  );
  let kept = 0;
  for (const { path, size, atimeMs } of files.sort((a, b) => b.atimeMs - a.atimeMs)) {
    kept += size;
    const isOld = Date.now() - atimeMs > UNUSED_MS_MAX;
    if ((isOld || kept > bytesMax) && (await isCachedResult(path))) await rm(path, { force: true });
  }
}
