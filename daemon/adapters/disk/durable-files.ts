/**
 * Durable files: small files in the data directory that survive crashes.
 *
 *   DIR/<id>/<name>      written beside, synced, renamed, the directory synced
 */

import { mkdir, readdir, readFile, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { assert } from '../../../proto/assert.ts';
import type { DurableFiles, DurableFolders } from '../../ports.ts';
import { replaceFile, syncDirectory } from './whole-file.ts';

const PRIVATE = { mode: 0o700 } as const;
// Ids and names are digests that quantd has made; nothing else may become part of a path.
const NAME = /^[0-9a-f]{32,64}$/;

/** The folders of all measurements (or plans) below `directory`. */
export function openDurableFolders(directory: string): DurableFolders {
  const path = (id: string): string => {
    assert(NAME.test(id), `${id} is no id of ours`);
    return join(directory, id);
  };
  return {
    open: (id) => openDurableFiles(directory, id),
    list: async () => {
      const names = await readdir(directory).catch(() => []);
      return names.filter((name) => NAME.test(name));
    },
    path: (id, name) => join(path(id), name),
    rename: async (id, to) => {
      await rename(path(id), path(to));
      await syncDirectory(directory);
    },
  };
}

/** The files of one measurement or plan below `directory`. The first file makes the folders. */
async function openDurableFiles(directory: string, id: string): Promise<DurableFiles> {
  assert(NAME.test(id), `${id} is no id of ours`);
  const own = join(directory, id);
  const path = (name: string): string => {
    assert(NAME.test(name), `${name} is no name of ours`);
    return join(own, name);
  };
  return {
    list: async () => {
      const names = await readdir(own).catch(() => []);
      // A crash during a write leaves a file under its temporary name.
      for (const name of names.filter((each) => !NAME.test(each))) {
        await rm(join(own, name), { force: true });
      }
      return names.filter((name) => NAME.test(name));
    },
    read: async (name) => {
      try {
        return await readFile(path(name));
      } catch {
        return undefined;
      }
    },
    write: async (name, bytes) => {
      // Only these folders are made: if the data directory itself is gone, it must not come back.
      for (const folder of [directory, own]) await mkdir(folder, PRIVATE).catch(() => undefined);
      await replaceFile(path(name), bytes, { mode: 0o600 });
    },
    remove: (name) => rm(path(name), { force: true }),
    drop: () => rm(own, { recursive: true, force: true }),
  };
}
