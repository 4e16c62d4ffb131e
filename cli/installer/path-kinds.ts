/** Looks at a path without following a link at its end. */

import { lstatSync, type Stats } from 'node:fs';
import { codeOf } from '../../proto/system-faults.ts';

function look(path: string): Stats | undefined {
  try {
    return lstatSync(path);
  } catch (error) {
    if (['ENOENT', 'ENOTDIR'].includes(codeOf(error))) return undefined;
    throw error;
  }
}

export const isPresent = (path: string): boolean => look(path) !== undefined;
export const isPlainFile = (path: string): boolean => look(path)?.isFile() === true;
export const isPlainFolder = (path: string): boolean => look(path)?.isDirectory() === true;
