/** Shortens paths for display. It is apart from format.ts, which the dashboard runs in a browser. */

import { isAbsolute } from 'node:path';
import { relative } from './system/paths.ts';

/** The path as the user would type it here, if that is shorter. */
export function pathText(path: string): string {
  const near = isAbsolute(path) ? relative(process.cwd(), path) || '.' : path;
  return /^(\.\.|-)/.test(near) ? path : near;
}
