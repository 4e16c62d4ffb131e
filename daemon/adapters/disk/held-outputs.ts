/**
 * The folders in which this machine writes outputs for the runs of others.
 *
 *   DIR/<release>/<file>.part ──seal──▶ DIR/<release>/<file>      as output-files.ts
 *
 * A release is the outputs of one plan: those on this machine are in one folder, as a user would have them.
 */

import { basename, dirname, join } from 'node:path';
import type { HeldOutputs } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { system } from '../system/system.ts';
import { namesIn, sizeOf } from './file-access.ts';
import { releaseFolder, takeFolder } from './folders-in-use.ts';
import { openOutputDirectory } from './output-files.ts';
import { findOwnFiles, isResultName, removeOwnFiles, removeResults } from './own-files.ts';

// Names of releases are digests that quantd has made; nothing else may become part of a path.
const RELEASE = /^[0-9a-f]{32}$/;

export function openHeldOutputs(
  directory: string,
  hasher: Parameters<typeof openOutputDirectory>[1],
): HeldOutputs {
  const folder = (release: string): string => {
    assert(RELEASE.test(release), `${release} is no name of a release`);
    return join(directory, release);
  };
  const path = (release: string, file: string): string => {
    assert(
      system.isValidPath(file) && !file.includes('/') && !file.startsWith('.'),
      `${file} is no name of an output`,
    );
    return join(folder(release), file);
  };
  return {
    list: async () => {
      const found = [];
      for (const release of await namesIn(directory)) {
        if (!RELEASE.test(release)) continue;
        for (const name of await listHeldFiles(join(directory, release))) {
          const bytes = (await sizeOf(join(directory, release, name))) ?? 0;
          // A successor belongs to its output.
          found.push({ release, file: name.replace(/(\.next)?(\.part)?$/, ''), bytes });
        }
      }
      return found;
    },
    open: async (release) => {
      const own = folder(release);
      const opened = await openOutputDirectory(own, hasher);
      takeFolder(own);
      const close = (): Promise<void> => {
        releaseFolder(own);
        return opened.close();
      };
      return { ...opened, close };
    },
    path,
    remove: async (release, file) => {
      const names = [file, `${file}.next`].flatMap((each) => [each, `${each}.part`]);
      await removeHeldOutput(dirname(path(release, file)), ...names);
    },
  };
}

/** The names of the outputs in the folder of a release, finished or not. */
export async function listHeldFiles(folder: string): Promise<string[]> {
  const { own } = await findOwnFiles(folder);
  return own.filter((path) => !path.includes('/') && !isResultName(path));
}

/** Deletes these files with their journals, and the folder if they were its last outputs. */
export async function removeHeldOutput(folder: string, ...names: string[]): Promise<void> {
  const held = await listHeldFiles(folder);
  if (held.every((name) => names.includes(name))) return await removeResults(folder);
  const journals = names.map((name) => `.quantd/${basename(name, '.part')}.runs`);
  await removeOwnFiles(folder, [...held.filter((name) => names.includes(name)), ...journals]);
}
