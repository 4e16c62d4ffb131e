/**
 * The directory in which a release is rebuilt and compared.
 *
 *   DIR/<Model>-GGUF/      the result      DIR/.quantd-reproducing   names the release
 *
 * quantd resumes or removes a directory only if its marker file names the same release.
 */

import { readdir, readFile, rmdir, stat, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { FaultError } from '../../../proto/fault.ts';
import type { RebuildFolder } from '../../ports/release.ts';
import { rm } from '../system/files.ts';
import { allocatedBytes, ifThere, namesIn } from './file-access.ts';
import { freeBytes } from './free-space.ts';
import { makeFolder } from './make-folder.ts';
import { diskFault } from './output-faults.ts';
import { removeOwnFiles } from './own-files.ts';
import { folderFaults } from './release-folder.ts';

const MARK = '.quantd-reproducing';

/**
 * @param release the name of the release's folder
 * @param id identifies the result, so that another attempt can continue it
 * @throws FaultError inTheWay, or a fault of the disk
 */
export async function openRebuildFolder(
  directory: string,
  release: string,
  id: string,
): Promise<RebuildFolder> {
  const path = resolve(directory);
  const folder = join(path, release);
  const mark = join(path, MARK);
  try {
    await makeFolder(path);
    const isBegun = (await ifThere(readFile(mark, 'utf8'))) === id;
    const isThere = (await ifThere(stat(folder))) !== undefined;
    if (!isBegun && isThere) {
      throw new FaultError(folderFaults.inTheWay, { file: folder });
    }
    await writeFile(mark, id);
    return {
      path,
      allocatedBytes: isThere ? await allocatedBytes(folder) : 0,
      freeBytes: () => freeBytes(path),
      remove: async (files) => {
        const state = (await namesIn(join(folder, '.quantd'))).map((name) => `.quantd/${name}`);
        await removeOwnFiles(folder, [...files, ...state]);
        await rm(mark, { force: true });
        // The user's own directory stays if anything else is in it.
        if ((await readdir(path)).length === 0) await rmdir(path);
      },
      removeFolder: (name, files) => removeOwnFiles(join(path, name), files),
      keep: () => rm(mark, { force: true }),
    };
  } catch (error) {
    throw diskFault(error, path);
  }
}
