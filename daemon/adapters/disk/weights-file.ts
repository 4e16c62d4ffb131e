/** A temporary file with synthetic weights, since the kernels read weights from files. */

import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/** @param use gets the path of a file with the bytes */
export async function withWeights<Result>(
  directory: string,
  bytes: Uint8Array,
  use: (path: string) => Promise<Result>,
): Promise<Result> {
  const place = await mkdtemp(join(directory, 'weights-'));
  try {
    const path = join(place, 'weights');
    await writeFile(path, bytes);
    return await use(path);
  } finally {
    await rm(place, { recursive: true, force: true });
  }
}
