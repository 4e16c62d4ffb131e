/** Copies the built program. The rest of build/ has gigabytes of programs that tests have downloaded. */

import { cpSync, readdirSync } from 'node:fs';
import { join, relative } from 'node:path';
import { addonPath, root, stampPath } from './built.ts';

/** @returns the launcher of the copy */
export function copyProgram(into: string): string {
  const bundles = readdirSync(join(root, 'build')).filter((name) => name.endsWith('.mjs'));
  const parts = [
    'cli/quantd',
    'package.json',
    ...[...bundles, 'chunks', 'native', 'texts'].map((name) => join('build', name)),
    ...[addonPath, stampPath].map((path) => relative(root, path)),
  ];
  const filter = (path: string): boolean => !path.endsWith('.map');
  for (const part of parts) cpSync(join(root, part), join(into, part), { recursive: true, filter });
  return join(into, 'cli/quantd');
}
