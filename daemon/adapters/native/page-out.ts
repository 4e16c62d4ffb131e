/**
 * Moves large arrays out of memory, into files that are mapped in their place.
 *
 *   numbers ──▶ a file without a name ──▶ the same numbers, which the system reads again when they are needed
 *
 * The importance matrix of a model with a trillion weights has 3 GB. The files vanish with the process.
 */

import { randomUUID } from 'node:crypto';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import type { PageOut } from '../../ports/index.ts';
import { rm } from '../system/files.ts';

/** Undefined if it fails. */
export type MapFile = (descriptor: number, bytes: number) => ArrayBuffer | undefined;

// Only the entries of many experts are larger, so the matrices of other models stay in memory.
const BYTES_MIN = 512 * 1024;

export function pageOutTo(directory: string, mapFile: MapFile): PageOut {
  const mapped = async (numbers: Float32Array): Promise<Float32Array> => {
    const path = join(directory, `.paged-${randomUUID()}`);
    const file = await open(path, 'wx+', 0o600);
    try {
      await rm(path);
      await file.writeFile(new Uint8Array(numbers.buffer, numbers.byteOffset, numbers.byteLength));
      const buffer = mapFile(file.fd, numbers.byteLength);
      return buffer === undefined ? numbers : new Float32Array(buffer);
    } finally {
      await file.close();
    }
  };
  // If the disk is full they stay in memory.
  return async (numbers) =>
    numbers.byteLength < BYTES_MIN ? numbers : await mapped(numbers).catch(() => numbers);
}
