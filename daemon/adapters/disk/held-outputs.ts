/**
 * The folders in which this machine writes outputs for the runs of others.
 *
 *   DIR/<release>/<file>.part ──seal──▶ DIR/<release>/<file>      as output-files.ts
 *
 * A release is the outputs of one plan: those on this machine are in one folder, as a user would have them.
 */

import { rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { HeldOutputs } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { namesIn, sizeOf } from './file-access.ts';
import { releaseFolder, takeFolder } from './folders-in-use.ts';
import { openOutputDirectory } from './output-files.ts';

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
        for (const name of await namesIn(join(directory, release))) {
          if (name.startsWith('.')) continue;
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
      const final = path(release, file);
      const state = join(folder(release), '.quantd');
      const journals = [file, `${file}.next`].map((each) => join(state, `${each}.runs`));
      const files = [final, `${final}.next`].flatMap((each) => [each, `${each}.part`]);
      await Promise.all([...journals, ...files].map((each) => rm(each, { force: true })));
      const left = (await namesIn(folder(release))).filter((name) => name !== '.quantd');
      if (left.length > 0) return;
      await rm(state, { recursive: true, force: true });
      await rmdir(folder(release)).catch(() => undefined);
    },
  };
}
