/** Copies a model into LM Studio's models folder, which lists files as PUBLISHER/MODEL/FILE.gguf. */

import { createHash } from 'node:crypto';
import {
  constants,
  createWriteStream,
  existsSync,
  lstatSync,
  readFileSync,
  statSync,
} from 'node:fs';
import { chmod, mkdir, open } from 'node:fs/promises';
import { homedir } from 'node:os';
import { basename, dirname, isAbsolute } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { FaultError } from '../../proto/fault.ts';
import { modelName } from '../../proto/file-names.ts';
import { step } from '../../proto/remedy.ts';
import { rename, rm } from '../system/files.ts';
import { join } from '../system/paths.ts';
import { system } from '../system/system.ts';
import { importFaults } from './faults.ts';
import { hashFile, readChunks } from './read-chunks.ts';
import type { ImportContext, Imported, ImportSource, Target } from './target.ts';
import { findWindowsProfile, isWsl, toLinuxPath } from './wsl.ts';

const PUBLISHER = 'quantd';
const WSL_HINT =
  'start LM Studio once in Windows, or link its folder: ln -s WINDOWS_PROFILE/.lmstudio ~/.lmstudio';

/** @throws FaultError if LM Studio has never run for this user */
export function openLmStudio(overwrite: boolean): Target {
  const models = findModelsFolder(homedir());
  return {
    checkPlan: async ({ paths }) => {
      // A finished output may be the very file that is there.
      for (const path of overwrite ? [] : paths.filter((each) => !existsSync(each))) {
        const file = join(models, libraryName(path), basename(path));
        requireFree(file);
      }
    },
    add: (source, context) => add(models, overwrite, source, context),
  };
}

function findHome(userHome: string | undefined): string | undefined {
  if (userHome === undefined) return undefined;
  const pointer = toLinuxPath(readIfThere(join(userHome, '.lmstudio-home-pointer')).trim());
  if (pointer && !existsSync(pointer))
    throw new FaultError(importFaults.noLmStudio, { file: pointer });
  // LM Studio keeps to its former home if that exists.
  return (
    pointer ||
    ['.cache/lm-studio', '.lmstudio'].map((at) => join(userHome, at)).find((at) => existsSync(at))
  );
}

function findModelsFolder(userHome: string): string {
  const home = findHome(userHome) ?? findHome(findWindowsProfile());
  if (home === undefined) {
    const hint = isWsl() ? WSL_HINT : undefined;
    throw new FaultError(importFaults.noLmStudio, { file: join(userHome, '.lmstudio'), hint });
  }
  const chosen = readDownloadsFolder(join(home, 'settings.json'));
  if (chosen === undefined) return join(home, 'models');
  if (isAbsolute(chosen) && existsSync(chosen)) return chosen;
  const hint = 'connect that drive, or choose another models folder in LM Studio';
  throw new FaultError(importFaults.noLmStudio, { file: chosen, remedies: [step(hint)] });
}

function readDownloadsFolder(file: string): string | undefined {
  try {
    const { downloadsFolder } = JSON.parse(readIfThere(file) || '{}');
    return typeof downloadsFolder === 'string' && downloadsFolder
      ? toLinuxPath(downloadsFolder)
      : undefined;
  } catch {
    throw new FaultError(importFaults.noLmStudio, { file, why: 'its settings are unreadable' });
  }
}

function readIfThere(file: string): string {
  return existsSync(file) ? readFileSync(file, 'utf8') : '';
}

/** A folder whose name starts with a dot would be hidden, or be another folder. */
function libraryName(path: string): string {
  return `${PUBLISHER}/${modelName(path).replace(/^\.+/, '') || 'model'}`;
}

async function add(
  models: string,
  overwrite: boolean,
  { model, mmproj }: ImportSource,
  context: ImportContext,
): Promise<Imported> {
  const [file = ''] = model.paths;
  const name = libraryName(file);
  const folder = join(models, name);
  const copies = model.paths.map((from) => ({ from, to: join(folder, ggufName(from)) }));
  if (mmproj !== undefined) {
    // LM Studio finds it by this prefix.
    const to = join(folder, ggufName(mmproj.path).replace(/^(mmproj-)?/, 'mmproj-'));
    copies.push({ from: mmproj.path, to });
  }
  const pending = [];
  for (const { from, to } of copies) {
    if (await isSameFile(from, to, context)) continue;
    if (!overwrite) requireFree(to);
    pending.push({ from, to, part: partPath(from, to) });
  }
  await mkdir(folder, { recursive: true });
  try {
    for (const { from, part } of pending) await copy(from, part, context);
    // A file may have appeared during the copy.
    if (!overwrite) for (const { to } of pending) requireFree(to);
    for (const { part, to } of pending) await rename(part, to);
  } finally {
    for (const { part } of pending) await rm(part, { force: true });
  }
  const changed = pending.length > 0;
  return { program: 'lm-studio', name, file, mmproj: mmproj?.path, folder, changed };
}

/** A link to a drive that is unplugged takes the name too. */
function requireFree(file: string): void {
  if (lstatSync(file, { throwIfNoEntry: false }) !== undefined)
    throw new FaultError(importFaults.nameTaken, { file });
}

/** Only an import of the same file has this name, so repeating a killed one replaces its leftover and nothing else. */
function partPath(from: string, to: string): string {
  const id = createHash('sha256').update(`${from}\0${to}`).digest('hex').slice(0, 32);
  return join(dirname(to), `quantd-${id}.part`);
}

function ggufName(path: string): string {
  return `${basename(path, '.gguf')}.gguf`;
}

async function isSameFile(from: string, to: string, context: ImportContext): Promise<boolean> {
  if (statSync(to, { throwIfNoEntry: false })?.size !== statSync(from).size) return false;
  return (await hashFile(from, context)) === (await hashFile(to, context));
}

/** Shares the blocks where the file system can. A hard link would let later changes to one file reach the other. */
async function copy(from: string, to: string, context: ImportContext): Promise<void> {
  await rm(to, { force: true });
  await system
    .cloneFile(from, to)
    .catch(() => pipeline(readChunks(from, 'copy', context), createWriteStream(to)));
  // Windows flushes only writable handles, and a clone of a read-only file is read-only.
  await chmod(to, statSync(to).mode | constants.S_IWUSR).catch(() => undefined);
  const handle = await open(to, 'r+');
  await handle.sync().finally(() => handle.close());
}
