/** Installs programs from conda-forge into build/. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../built.ts';
import { whyFails } from '../privileges.ts';

/**
 * @param spec `name=version`
 * @param program its path in the environment
 * @returns undefined if it cannot be installed; the reason is printed
 */
export function provideProgram(
  spec: string,
  program: string,
  ...options: string[]
): string | undefined {
  const prefix = join(root, 'build', ...spec.split('=', 2));
  const path = join(prefix, program);
  if (existsSync(path)) return path;
  const create = ['create', '-q', '-y', '-p', prefix, '--override-channels', '-c', 'conda-forge'];
  const reason = whyFails('micromamba', ...create, ...options, spec);
  if (reason === undefined) return path;
  console.warn(`${spec}: left out, ${reason}`);
  return undefined;
}
