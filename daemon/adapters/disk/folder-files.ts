/**
 * Writes the small files of a release atomically.
 *
 *   DIR/<name>      written to a temporary file, synced, renamed, the folder synced
 */

import { appendFile, readdir, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { FolderFiles } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { allocatedBytes, ifThere } from './file-access.ts';
import { makeFolder } from './make-folder.ts';
import { diskFault } from './output-faults.ts';
import { replaceFile } from './whole-file.ts';

// At most one folder deep, and nothing that leads out of it.
const NAME = /^\.?[A-Za-z0-9][A-Za-z0-9._-]*(\/[A-Za-z0-9][A-Za-z0-9._-]*)?$/;

/** The files in `directory`, which the first write creates. */
export function openFolderFiles(directory: string): FolderFiles {
  const at = async <Result>(name: string, work: (path: string) => Promise<Result>) => {
    const isValid = NAME.test(name) && system.isValidPath(name);
    assert(isValid, `${name} is no name of a file in a release`);
    return await work(join(directory, name)).catch((error: unknown) => {
      throw diskFault(error, name);
    });
  };
  return {
    write: (name, bytes) =>
      at(name, async (path) => {
        await makeFolder(dirname(path));
        await replaceFile(path, bytes);
      }),
    append: (name, bytes) =>
      at(name, async (path) => {
        await makeFolder(dirname(path));
        await appendFile(path, bytes);
      }),
    read: (name) => at(name, (path) => ifThere(readFile(path))),
    remove: (name) => at(name, (path) => rm(path, { force: true })),
    list: () => ifThere(readdir(directory)),
    allocatedBytes: () => allocatedBytes(directory),
  };
}
