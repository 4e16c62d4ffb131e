/** Helpers for files that may be missing, short or large. */

import type { FileHandle } from 'node:fs/promises';
import { readdir, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOf } from '../../../proto/system-faults.ts';

// An abort is noticed between two reads, so within a few milliseconds.
const READ_BYTES_MAX = 8 << 20;

/** Undefined if there is no such file. */
export async function ifThere<Result>(work: Promise<Result>): Promise<Result | undefined> {
  try {
    return await work;
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

/** Fills `into` from `offset`. @returns the number of bytes, which is less if the file ends early */
export async function fill(
  file: FileHandle,
  offset: number,
  into: Uint8Array,
  signal?: AbortSignal,
): Promise<number> {
  let done = 0;
  while (done < into.length) {
    signal?.throwIfAborted();
    const length = Math.min(READ_BYTES_MAX, into.length - done);
    const { bytesRead } = await file.read(into, done, length, offset + done);
    if (bytesRead === 0) break;
    done += bytesRead;
  }
  return done;
}

/** Undefined if the file is missing or cannot be examined. */
export async function sizeOf(path: string): Promise<number | undefined> {
  return (await stat(path).catch(() => undefined))?.size;
}

/** Empty if there is no such folder. */
export async function namesIn(directory: string): Promise<string[]> {
  return await readdir(directory).catch(() => []);
}

/** The disk space that everything in a folder takes. */
export async function allocatedBytes(directory: string): Promise<number> {
  const names = await readdir(directory, { recursive: true });
  const sizes = names.map(async (name) => (await stat(join(directory, name))).blocks * 512);
  return (await Promise.all(sizes)).reduce((sum, bytes) => sum + bytes, 0);
}

/** The free space of the disk with this path. */
export async function freeBytes(path: string): Promise<number> {
  const { bavail, bsize } = await statfs(path);
  return bavail * bsize;
}
