/** Lists a folder for the dashboard's picker: the names of folders and GGUF models, and no other files. */

import type { Dirent } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { homedir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { FaultError } from '../../../proto/fault.ts';
import type { FolderEntry, FolderListing } from '../../../proto/page/answers.ts';
import { listModelFiles } from '../../../proto/published-names.ts';
import { systemMessage } from '../../../proto/system-faults.ts';
import { system } from '../system/system.ts';
import { apiFaults } from './api-faults.ts';

const ENTRIES_MAX = 1000;
// A disconnected network drive can take half a minute to answer.
const DRIVE_MS_MAX = 1500;
const MODEL_FILES = ['config.json', 'adapter_config.json'];
const byName = new Intl.Collator('en', { numeric: true }).compare;

/**
 * @param wanted absolute; for a file or a missing folder, the nearest folder above it is listed
 * @throws FaultError if the folder cannot be read
 */
export async function listFolder(wanted: string, showsHidden = false): Promise<FolderListing> {
  let path = wanted;
  while (!(await isFolder(path)) && dirname(path) !== path) path = dirname(path);
  const found = await readdir(path, { withFileTypes: true }).catch((cause: unknown) => {
    const detail = { file: path, why: systemMessage(cause) };
    throw new FaultError(apiFaults.unreadableFolder, detail, { cause });
  });
  const candidates = found
    .filter((entry) => mayBeListed(entry, showsHidden))
    .sort((a, b) => byName(a.name, b.name));
  const shown = candidates.slice(0, ENTRIES_MAX);
  const entries = await Promise.all(shown.map(({ name }) => describeEntry(join(path, name))));
  return {
    ...(await describeFolder(path)),
    missing: (await stat(wanted).catch(() => undefined)) ? undefined : wanted,
    parent: dirname(path) === path ? undefined : system.toPortablePath(dirname(path)),
    entries: entries.filter((entry) => entry !== undefined),
    omitted: candidates.length - shown.length,
    places: await listPlaces(),
  };
}

function mayBeListed(entry: Dirent, showsHidden: boolean): boolean {
  const isHidden = !showsHidden && /^[.$]/.test(entry.name);
  return !isHidden && (entry.isDirectory() || entry.isSymbolicLink() || isModel(entry.name));
}

/** An mmproj, an imatrix and the later parts of a split file are no models. */
const isModel = (name: string): boolean => listModelFiles([name.toLowerCase()]).length > 0;

async function isFolder(path: string): Promise<boolean> {
  return (await stat(path).catch(() => undefined))?.isDirectory() === true;
}

/** Undefined for a link to another kind of file. */
async function describeEntry(path: string): Promise<FolderEntry | undefined> {
  if (await isFolder(path)) return await describeFolder(path);
  return isModel(basename(path)) ? toEntry(path, 'gguf') : undefined;
}

async function describeFolder(path: string): Promise<FolderEntry> {
  const found = await Promise.allSettled(MODEL_FILES.map((file) => stat(join(path, file))));
  return toEntry(path, found.some(({ status }) => status === 'fulfilled') ? 'model' : 'folder');
}

function toEntry(path: string, kind: FolderEntry['kind']): FolderEntry {
  const portable = system.toPortablePath(path);
  return { name: basename(path) || portable, path: portable, kind };
}

async function listPlaces(): Promise<FolderEntry[]> {
  const isReady = (path: string): Promise<boolean> =>
    Promise.race([isFolder(path), delay(DRIVE_MS_MAX, false, { ref: false })]);
  const drives = await listDrives();
  const ready = await Promise.all(drives.map(isReady));
  return [
    { ...toEntry(homedir(), 'folder'), name: 'Home' },
    ...drives.filter((_, at) => ready[at]).map((path) => toEntry(path, 'folder')),
  ];
}

/** The paths at which this system may have a drive. */
async function listDrives(): Promise<string[]> {
  if (process.platform === 'win32') return [...'CDEFGHIJKLMNOPQRSTUVWXYZ'].map((at) => `${at}:/`);
  const user = basename(homedir());
  const parents = ['/Volumes', '/mnt', `/media/${user}`, `/run/media/${user}`];
  const mounted = await Promise.all(
    parents.map(async (parent) => {
      const names = await readdir(parent).catch(() => []);
      return names.filter((name) => !name.startsWith('.')).map((name) => join(parent, name));
    }),
  );
  return ['/', ...mounted.flat()];
}
