// @ts-check
// Imports the project's TypeScript for scripts, once the code that it needs has been generated.
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { generateProto } from './generate-proto.mjs';

export const root = fileURLToPath(new URL('..', import.meta.url));

/** @param {string} file a path below cluster-tests/ @returns its exports */
export function load(file) {
  generateProto();
  return import(pathToFileURL(join(root, 'cluster-tests', file)).href);
}
