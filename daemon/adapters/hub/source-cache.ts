/**
 * Bounds the sources that finished runs have left for the next command.
 *
 *   DIR/hub/<repository>/<commit>/cached ──▶ too old, or too much? ──▶ deleted, least recently used first
 *
 * It never deletes a source that is in use, was kept with --keep-source, or is still being downloaded.
 */

import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { FaultError } from '../../../proto/fault.ts';
import { parseHubSource } from '../../../proto/hub-name.ts';
import { isFolderInUse } from '../disk/folders-in-use.ts';
import { freeBytes } from '../disk/free-space.ts';
import { sourcesIn } from '../disk/held-data.ts';
import { CACHED_MARK, removeDownload } from '../disk/own-files.ts';
import { hubFaults } from './hub-faults.ts';

/** How often a daemon looks for sources that have expired. */
export const CACHE_TRIM_MS = 3600 * 1000;

const AGE_MS_MAX = 24 * 3600 * 1000;
const BYTES_MAX = 64 * 1024 ** 3;
/** Of the space that would be free without the cache. */
const DISK_SHARE_MAX = 0.25;

/**
 * @param directory that of all downloads
 * @param spared the SOURCE of a run, which would only be downloaded again
 * @returns whether anything was deleted
 */
export async function trimSourceCache(
  directory: string,
  bytesMax = BYTES_MAX,
  spared = '',
): Promise<boolean> {
  const cached = await cachedSources(directory, parseHubSource(spared)?.repository);
  if (cached.length === 0) return false;
  const space = cached.reduce((sum, { bytes }) => sum + bytes, await freeBytes(directory));
  let room = Math.min(bytesMax, DISK_SHARE_MAX * space);
  let hasDeleted = false;
  for (const { path, bytes, usedMs } of cached.sort((a, b) => b.usedMs - a.usedMs)) {
    if (isFolderInUse(path) || (bytes <= room && Date.now() - usedMs < AGE_MS_MAX)) room -= bytes;
    else if (await evict(path)) hasDeleted = true;
  }
  return hasDeleted;
}

/** @param spared a repository, as `org/name` */
export async function cachedSourceBytes(directory: string, spared: string): Promise<number> {
  const cached = await cachedSources(directory, spared);
  return cached.reduce((sum, { path, bytes }) => sum + (isFolderInUse(path) ? 0 : bytes), 0);
}

async function cachedSources(directory: string, spared: string | undefined) {
  const cached = [];
  for (const { name, path, bytes } of await sourcesIn({ directory, idleSecondsMin: 0 })) {
    if (spared === name.replace(/@.*/, '')) continue;
    const mark = await stat(join(path, CACHED_MARK)).catch(() => undefined);
    if (mark !== undefined) cached.push({ path, bytes, usedMs: mark.mtimeMs });
  }
  return cached;
}

/** Whether a download has failed for lack of space. */
export function isDownloadFull({ kind }: FaultError): boolean {
  return kind === hubFaults.noSpace;
}

async function evict(path: string): Promise<boolean> {
  try {
    // A run that opens the source meanwhile downloads what is missing.
    await removeDownload(path, () => !isFolderInUse(path));
    return true;
  } catch {
    // quantd clean lists what is left.
    return false;
  }
}
