/** Reads what the names of GGUF files say: the model, the part, and which mmproj belongs to them. */

import { readdirSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { MMPROJ_TYPES } from '../proto/requests/mmproj-types.ts';
import { join } from './system/paths.ts';

const PART = /-(\d{5})-of-\d{5}(?=\.gguf$)/;

/** What the daemon calls a model that nothing names. */
export const UNNAMED = 'model';

export const isMmproj = (path: string): boolean => /^mmproj.*\.gguf$/.test(basename(path));

/** One file for each model: no mmproj, and only the first of several parts. */
export function modelFiles(paths: readonly string[]): string[] {
  return paths.filter((path) => !isMmproj(path) && Number(PART.exec(path)?.[1] ?? 1) === 1);
}

/** The models in a folder, as paths. */
export function listModels(folder: string): string[] {
  const ggufs = listFolder(folder).filter((name) => /(?<!imatrix[-\w]*)\.gguf$/.test(name));
  return modelFiles(ggufs.map((name) => join(folder, name)));
}

/** The mmproj files beside a model. A release has its parts in subfolders. */
export function listMmprojs(path: string): string[] {
  const folders = PART.test(path) ? [dirname(path), dirname(dirname(path))] : [dirname(path)];
  return folders.flatMap((folder) =>
    listFolder(folder)
      .filter(isMmproj)
      .map((name) => join(folder, name)),
  );
}

/** The one that quantd writes for this model; another model's encoders would give wrong answers. */
export function chooseMmproj(model: string, paths: readonly string[]): string | undefined {
  return MMPROJ_TYPES.flatMap((type) =>
    paths.filter((path) => basename(path) === `mmproj-${model}-${type}.gguf`),
  )[0];
}

function listFolder(folder: string): string[] {
  try {
    return readdirSync(folder).sort();
  } catch {
    return [];
  }
}
