/**
 * Small files in the data directory that survive crashes.
 *
 *   DIR/<id>/<name>      written to a temporary file, synced, renamed, the directory synced
 */

import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOf } from '../../../proto/system-faults.ts';
import type { DurableFiles, DurableFolders } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { rm, unlink } from '../system/files.ts';
import { system } from '../system/system.ts';
import { namesIn, readAll, readParts } from './file-access.ts';
import { isDigest, isResultName, removeResults } from './own-files.ts';
import { replaceFile } from './whole-file.ts';

const PRIVATE = { mode: 0o700 } as const;

/** The files in the last of the folders. The first write creates them. `drop` deletes only results. */
export function openDurableFiles(...folders: [...string[], string]): DurableFiles {
  const own = folders.at(-1) ?? '';
  const path = (name: string): string => {
    assert(/^\w[\w.-]*$/.test(name), `${name} is no name of ours`);
    return join(own, name);
  };
  return {
    list: () => namesIn(own),
    read: (name) => readAll(path(name)).catch(() => undefined),
    write: async (name, ...parts) => {
      const write = (): Promise<void> => replaceFile(path(name), parts, { mode: 0o600 });
      try {
        await write();
      } catch (error) {
        if (codeOf(error) !== 'ENOENT') throw error;
        // Only these folders are made: if the data directory itself is gone, it must not come back.
        for (const folder of folders) await mkdir(folder, PRIVATE).catch(() => undefined);
        await write();
      }
    },
    remove: (name) => unlink(path(name)),
    drop: () => removeResults(own),
  };
}

/** The folders of all measurements (or plans) below `directory`. */
export function openDurableFolders(directory: string): DurableFolders {
  const path = (id: string): string => {
    assert(isDigest(id), `${id} is no id of ours`);
    return join(directory, id);
  };
  const listIn = async (folder: string): Promise<string[]> => {
    const names = await namesIn(folder);
    // A crash during a write leaves a file under its temporary name.
    const unfinished = names.filter((name) => isResultName(name) && !isDigest(name));
    for (const name of unfinished) await rm(join(folder, name), { force: true });
    return names.filter(isDigest);
  };
  return {
    open: async (id) => ({
      ...openDurableFiles(directory, path(id)),
      list: () => listIn(path(id)),
    }),
    list: async () => (await namesIn(directory)).filter(isDigest),
    readInto: (id, name, ...parts) => readParts(join(path(id), name), parts),
    path: (id, name) => system.toPortablePath(join(path(id), name)),
  };
}

/** Empty if there is no such file. */
export async function readText(files: DurableFiles, name: string): Promise<string> {
  return new TextDecoder().decode(await files.read(name));
}

/** Remembers the machine's name from the command line, so that the user need not repeat it. */
export async function keptName(dataDirectory: string, given?: string): Promise<string | undefined> {
  const files = openDurableFiles(dataDirectory);
  if (given === undefined) return (await readText(files, 'name')).trim() || undefined;
  // If the name cannot be stored, the machine still uses it.
  await files.write('name', Buffer.from(`${given}\n`)).catch(() => undefined);
  return given;
}
