/**
 * Replaces a file atomically.
 *
 *   path, bytes ──▶ replaceFile ──▶ written to a temporary file, synced, renamed, the directory synced
 */

import { randomUUID } from 'node:crypto';
import { open } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { rename, rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { writeAll } from './file-access.ts';

interface ReplaceOptions {
  /** Permissions, reduced by the umask; by default for everybody. */
  readonly mode?: number;
}

/**
 * Readers see the old content or the new, never a part, even after a crash.
 * @throws the system's error; then nothing is left of the attempt
 */
export async function replaceFile(
  path: string,
  content: Uint8Array | string | readonly Uint8Array[],
  { mode = 0o666 }: ReplaceOptions = {},
): Promise<void> {
  const partial = temporaryPath(dirname(path));
  try {
    const file = await open(partial, 'wx', mode);
    try {
      await writeAll(file, typeof content === 'string' ? [Buffer.from(content)] : [content].flat());
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(partial, path);
  } catch (error) {
    await rm(partial, { force: true }).catch(() => undefined);
    throw error;
  }
  await syncTogether(dirname(path));
}

const syncs = new KeyedMutex();
/** Each directory's pending sync, until it starts. */
const nextSyncs = new Map<string, Promise<void>>();

/** All files that are renamed while their directory is being synced share the next sync. */
function syncTogether(directory: string): Promise<void> {
  return nextSyncs.getOrInsertComputed(directory, () =>
    syncs.take(directory, async () => {
      nextSyncs.delete(directory);
      await system.syncDirectory(directory);
    }),
  );
}

/** A path in `directory` that no other writer uses. */
export function temporaryPath(directory: string): string {
  return join(directory, `.quantd-${randomUUID()}.tmp`);
}

/** Whether `temporaryPath` made this name. A user may keep other files in the same directory. */
export function isTemporaryName(name: string): boolean {
  return /^\.quantd-[0-9a-f-]{36}\.tmp$/.test(name);
}
