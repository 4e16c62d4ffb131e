/**
 * Node's path functions, with `/` in their results on every system.
 *
 * Windows accepts such paths, no shell needs them quoted, and the daemon's core can treat all systems alike.
 */

import * as path from 'node:path';
import { system } from './system.ts';

export function resolve(...parts: string[]): string {
  return system.toPortablePath(path.resolve(...parts));
}

export function join(...parts: string[]): string {
  return system.toPortablePath(path.join(...parts));
}

export function relative(from: string, to: string): string {
  return system.toPortablePath(path.relative(from, to));
}
