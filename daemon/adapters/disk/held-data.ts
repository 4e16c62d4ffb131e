/**
 * Lists what runs have left in the data directory, and deletes it.
 *
 *   DIR/{hub,measurements,matrices,leaves,outputs}/… ──▶ list ──▶ HeldItem[] ──▶ free
 *
 * Read next: roles/runs/clean.ts, which decides what is deleted.
 */

import { lstat, readdir, rmdir } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { ASSIGNMENTS_FOLDER } from '../../../proto/assignment.ts';
import { GRAM_INDEX, GRAM_KEPT, type HeldItem } from '../../../proto/reports/held-data.ts';
import type { FragmentStore, HeldData } from '../../ports/index.ts';
import { rm } from '../system/files.ts';
import { namesIn } from './file-access.ts';
import { isFolderInUse } from './folders-in-use.ts';

/** This file next to a source records that the user did not want to keep it: whatever is there is left over. */
export const TEMPORARY_MARK = 'temporary';
/** This file next to a source records that its run has finished, and when. */
export const CACHED_MARK = 'cached';

type Found = Omit<HeldItem, 'kind' | 'state'>;

// An interrupted run of another machine is likely to resume within this time.
const QUIET_SECONDS = 3600;

/** @param store counts the files that it has for others, if there is one */
export function openHeldData(
  directory: string,
  store?: Pick<FragmentStore, 'drop' | 'isPinned'> | undefined,
): HeldData {
  return {
    list: async (idleSecondsMin = 0) => {
      const at = (name: string): Place => ({ directory: join(directory, name), idleSecondsMin });
      const lists = await Promise.all([
        sourcesIn(at('hub')),
        measurementsIn(at('measurements')),
        itemsIn(at('matrices'), 'matrix', () => 'kept'),
        itemsIn(at('leaves'), 'pieces', ({ name, idleSeconds }) => {
          if (store?.isPinned(name)) return 'in-use';
          return idleSeconds < QUIET_SECONDS ? 'kept' : 'abandoned';
        }),
        outputsIn(at('outputs')),
        // Their coordinator may be about to collect them.
        itemsIn(at(ASSIGNMENTS_FOLDER), 'output', ({ path, idleSeconds }) =>
          idleSeconds < QUIET_SECONDS || isFolderInUse(path) ? 'in-use' : 'abandoned',
        ),
      ]);
      return lists.flat().filter(({ bytes }) => bytes > 0);
    },
    free: async ({ kind, path }) => {
      if (kind === 'pieces' && store !== undefined) return store.drop(basename(path));
      await rm(path, { recursive: true, force: true });
      if (kind === 'output') await removeJournal(path);
      // The repository's folder, if this was its only commit here.
      if (kind === 'source') await rmdir(dirname(path)).catch(() => undefined);
    },
  };
}

interface Place {
  readonly directory: string;
  /** Items that changed more recently need not be examined. */
  readonly idleSecondsMin: number;
}

async function itemsIn(
  { directory, idleSecondsMin }: Place,
  kind: HeldItem['kind'],
  stateOf: (found: Found) => HeldItem['state'] | Promise<HeldItem['state']>,
): Promise<HeldItem[]> {
  const names = await namesIn(directory);
  return await Promise.all(
    names.map(async (name) => {
      const path = join(directory, name);
      const found = { name, path, ...(await extentOf(path, idleSecondsMin)) };
      return { kind, ...found, state: await stateOf(found) };
    }),
  );
}

async function measurementsIn(place: Place): Promise<HeldItem[]> {
  const items = await itemsIn(place, 'sums', () => 'abandoned');
  return await Promise.all(
    items.map(async (item): Promise<HeldItem> => {
      const names = await namesIn(item.path);
      if (!names.includes(GRAM_INDEX)) return item;
      return {
        ...item,
        kind: 'moments',
        state: names.includes(GRAM_KEPT) ? 'kept' : item.state,
      };
    }),
  );
}

export async function sourcesIn({ directory, ...place }: Place): Promise<HeldItem[]> {
  const repositories = await Promise.all(
    (await namesIn(directory)).map(async (folder) => {
      const repositoryPlace = { ...place, directory: join(directory, folder) };
      const commits = await itemsIn(repositoryPlace, 'source', stateOfSource);
      const repository = folder.replace('--', '/');
      return await Promise.all(
        commits.map(async (item): Promise<HeldItem> => {
          const isCached = (await namesIn(item.path)).includes(CACHED_MARK);
          const name = `${repository}@${item.name.slice(0, 8)}`;
          return { ...item, name, ...(isCached && { isCached }) };
        }),
      );
    }),
  );
  return repositories.flat();
}

async function stateOfSource({ path }: Found): Promise<HeldItem['state']> {
  if (isFolderInUse(path)) return 'in-use';
  const isTemporary = (await namesIn(path)).includes(TEMPORARY_MARK);
  // 0.1.0 writes no such mark.
  const isPartial = (await namesIn(join(path, 'parts'))).length > 0;
  return isTemporary || isPartial ? 'abandoned' : 'kept';
}

async function outputsIn({ directory, ...place }: Place): Promise<HeldItem[]> {
  const releases = await Promise.all(
    (await namesIn(directory)).map((release) => {
      const folder = join(directory, release);
      return itemsIn({ ...place, directory: folder }, 'output', ({ name }) => {
        if (isFolderInUse(folder)) return 'in-use';
        return name.endsWith('.part') ? 'abandoned' : 'finished';
      });
    }),
  );
  return releases.flat().filter(({ name }) => !name.startsWith('.'));
}

/** Also removes the folder around the output, if nothing else is in it. */
async function removeJournal(path: string): Promise<void> {
  const [folder, file] = [dirname(path), basename(path, '.part')];
  await rm(join(folder, '.quantd', `${file}.runs`), { force: true });
  const left = (await namesIn(folder)).filter((name) => name !== '.quantd');
  if (left.length === 0) await rm(folder, { recursive: true, force: true });
}

/** Nothing, if something was added to the folder since. */
async function extentOf(
  path: string,
  idleSecondsMin: number,
): Promise<Pick<Found, 'bytes' | 'idleSeconds'>> {
  try {
    // Other files behind a link do not count.
    const found = await lstat(path);
    const idleSeconds = Math.max(0, (Date.now() - found.mtimeMs) / 1000);
    if (!found.isDirectory()) return { bytes: 512 * found.blocks, idleSeconds };
    if (idleSeconds < idleSecondsMin) return { bytes: 0, idleSeconds };
    const names = await readdir(path);
    const inside = await Promise.all(names.map((name) => extentOf(join(path, name), 0)));
    return {
      bytes: inside.reduce((sum, { bytes }) => sum + bytes, 0),
      idleSeconds: inside.reduce((least, each) => Math.min(least, each.idleSeconds), idleSeconds),
    };
  } catch {
    // The file has been deleted meanwhile.
    return { bytes: 0, idleSeconds: 0 };
  }
}
