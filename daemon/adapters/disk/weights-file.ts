/** A temporary file with synthetic weights, since the kernels read weights from files. */

import { writeFile } from 'node:fs/promises';
import { rm } from '../system/files.ts';
import { temporaryPath } from './whole-file.ts';

/** @param use gets the path of a file with the bytes */
export async function withWeights<Result>(
  directory: string,
  bytes: Uint8Array,
  use: (path: string) => Promise<Result>,
): Promise<Result> {
  const path = temporaryPath(directory);
  try {
    await writeFile(path, bytes);
    return await use(path);
  } finally {
    await rm(path, { force: true });
  }
}
