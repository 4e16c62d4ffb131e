/** Helpers for files that may be missing, short or large. */

import type { FileHandle } from 'node:fs/promises';
import { open, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOf } from '../../../proto/system-faults.ts';

// An abort is noticed between two reads, so within a few milliseconds.
const STEP_BYTES_MAX = 8 << 20;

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
    const length = Math.min(STEP_BYTES_MAX, into.length - done);
    const { bytesRead } = await file.read(into, done, length, offset + done);
    if (bytesRead === 0) break;
    done += bytesRead;
  }
  return done;
}

/** Node's `readFile` and `writeFile` return to the main thread after every 512 KiB. */
export async function readAll(path: string): Promise<Uint8Array> {
  const file = await open(path, 'r');
  try {
    const bytes = Buffer.allocUnsafeSlow((await file.stat()).size);
    return bytes.subarray(0, await fill(file, 0, bytes));
  } finally {
    await file.close();
  }
}

/** Fills the parts with the start of a file. */
export async function readParts(path: string, parts: readonly Uint8Array[]): Promise<void> {
  await using file = await open(path, 'r');
  for (let done = 0, step = nextStep(parts, 0); step.length > 0; step = nextStep(parts, done)) {
    const { bytesRead } = await file.readv(step, done);
    if (bytesRead === 0) throw new Error(`${path} ends at byte ${done}`);
    done += bytesRead;
  }
}

/** Appends the parts in large steps. */
export async function writeAll(file: FileHandle, parts: readonly Uint8Array[]): Promise<void> {
  for (let done = 0, step = nextStep(parts, 0); step.length > 0; step = nextStep(parts, done))
    done += (await file.writev(step)).bytesWritten;
}

/** What one system call takes of the parts, after their first `done` bytes. */
function nextStep(parts: readonly Uint8Array[], done: number): Uint8Array[] {
  let start = -done;
  return parts.flatMap((part) => {
    const some = part.subarray(Math.max(0, -start), Math.max(0, STEP_BYTES_MAX - start));
    start += part.length;
    return some.length > 0 ? [some] : [];
  });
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

/** For files whose contents are synced or not needed. On a disk that is gone, closing would hide the first error. */
export async function closeQuietly(file: { close(): Promise<void> } | undefined): Promise<void> {
  await file?.close().catch(() => undefined);
}
