/**
 * Lists what runs have left in the data directory, and deletes it.
 *
 *   DIR/{hub,measurements,matrices,leaves,outputs}/… ──▶ list ──▶ HeldItem[] ──▶ free
 *
 * Only the files that own-files.ts recognizes count. Read next: roles/runs/clean.ts, which decides what is deleted.
 */

import { lstat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { ASSIGNMENTS_FOLDER } from '../../../proto/assignment.ts';
import { GRAM_INDEX, GRAM_KEPT, type HeldItem } from '../../../proto/reports/held-data.ts';
import type { FragmentStore, HeldData } from '../../ports/index.ts';
import { rm } from '../system/files.ts';
import { namesIn } from './file-access.ts';
import { isFolderInUse } from './folders-in-use.ts';
import { listHeldFiles, removeHeldOutput } from './held-outputs.ts';
import {
  CACHED_MARK,
  findDownloadedFiles,
  findOwnFiles,
  listCachedResults,
  removeDownload,
  removeResults,
  TEMPORARY_MARK,
} from './own-files.ts';

interface Found extends Omit<HeldItem, 'kind' | 'state'> {
  /** Quantd's own files in the folder. */
  readonly files: readonly string[];
}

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
        matricesIn(at('matrices')),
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
      if (kind === 'source') return await removeDownload(path);
      if (kind === 'matrix') return await rm(path, { force: true });
      const isHeldOutput = dirname(dirname(path)) === join(directory, 'outputs');
      if (isHeldOutput) await removeHeldOutput(dirname(path), basename(path));
      else await removeResults(path);
    },
  };
}

interface Place {
  readonly directory: string;
  /** Items that changed more recently need not be examined. */
  readonly idleSecondsMin: number;
}

/** The folders of a place, each with the size and age of its own files. */
async function itemsIn(
  { directory, idleSecondsMin }: Place,
  kind: HeldItem['kind'],
  stateOf: (found: Found) => HeldItem['state'],
): Promise<HeldItem[]> {
  const findFiles = kind === 'source' ? findDownloadedFiles : findOwnFiles;
  const items = (await namesIn(directory)).map(async (name): Promise<HeldItem[]> => {
    const path = join(directory, name);
    const folder = await extentOf([path]);
    if (folder.idleSeconds < idleSecondsMin) return [];
    const { own: files } = await findFiles(path);
    const { bytes, idleSeconds } = await extentOf(files.map((file) => join(path, file)));
    const found = { name, path, bytes, idleSeconds: Math.min(idleSeconds, folder.idleSeconds) };
    return [{ kind, ...found, state: stateOf({ ...found, files }) }];
  });
  return (await Promise.all(items)).flat();
}

async function fileItem(
  path: string,
  kind: HeldItem['kind'],
  state: HeldItem['state'],
): Promise<HeldItem> {
  return { kind, name: basename(path), path, ...(await extentOf([path])), state };
}

async function matricesIn({ directory, idleSecondsMin }: Place): Promise<HeldItem[]> {
  // They are never abandoned, and recognizing them costs a read.
  if (idleSecondsMin > 0) return [];
  const paths = await listCachedResults(directory);
  return await Promise.all(paths.map((path) => fileItem(path, 'matrix', 'kept')));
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

function stateOfSource({ path, files }: Found): HeldItem['state'] {
  if (isFolderInUse(path)) return 'in-use';
  const isPartial = files.some((file) => file.startsWith('parts/'));
  return files.includes(TEMPORARY_MARK) || isPartial ? 'abandoned' : 'kept';
}

async function outputsIn({ directory }: Place): Promise<HeldItem[]> {
  const releases = (await namesIn(directory)).map(async (release) => {
    const folder = join(directory, release);
    const items = (await listHeldFiles(folder)).map((name) => {
      const state = name.endsWith('.part') ? 'abandoned' : 'finished';
      return fileItem(join(folder, name), 'output', isFolderInUse(folder) ? 'in-use' : state);
    });
    return await Promise.all(items);
  });
  return (await Promise.all(releases)).flat();
}

/** Files behind a link do not count, nor those that have been deleted meanwhile. */
async function extentOf(paths: readonly string[]): Promise<Pick<Found, 'bytes' | 'idleSeconds'>> {
  const stats = await Promise.all(paths.map((path) => lstat(path).catch(() => undefined)));
  const found = stats.filter((each) => each !== undefined);
  const changedMs = found.reduce((latest, { mtimeMs }) => Math.max(latest, mtimeMs), 0);
  return {
    bytes: found.reduce((sum, { blocks }) => sum + 512 * blocks, 0),
    idleSeconds: Math.max(0, (Date.now() - changedMs) / 1000),
  };
}
