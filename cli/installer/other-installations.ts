/** Removes the quantd that npm has installed, and warns of any other that would hide the new command. */

import {
  existsSync,
  lstatSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
  unlinkSync,
} from 'node:fs';
import { delimiter, dirname, isAbsolute, join } from 'node:path';
import { codeOf } from '../../proto/system-faults.ts';
import { isInUse } from './in-use.ts';
import { isWindows, type Layout } from './layout.ts';
import { isPlainFile, isPresent } from './path-kinds.ts';

const COMMAND_NAMES = isWindows ? ['quantd.cmd', 'quantd.ps1', 'quantd'] : ['quantd'];

export interface NpmInstallation {
  /** The folder of its commands. */
  readonly bin: string;
  readonly folder: string;
}

/** The folders in PATH without their links, so that each has one name. */
function listPath(): string[] {
  const folders = (process.env['PATH'] ?? '').split(delimiter);
  return [...new Set(folders.filter(isAbsolute).filter(existsSync).map(toRealPath))];
}

const toRealPath = (path: string): string => (existsSync(path) ? realpathSync(path) : path);
const binOf = ({ command }: Layout): string => toRealPath(dirname(command));

export const isInPath = (layout: Layout): boolean => listPath().includes(binOf(layout));

/** Call this before the command is written, which may replace npm's link. */
export function findNpmInstallations(layout: Layout): NpmInstallation[] {
  return [...new Set([...listPath(), binOf(layout)])].flatMap((bin) => {
    const folder = join(bin, isWindows ? '.' : '../lib', 'node_modules/quantd');
    return existsSync(folder) && hasNpmCommand(bin) ? [{ bin, folder }] : [];
  });
}

const hasNpmCommand = (bin: string): boolean =>
  COMMAND_NAMES.some((name) => isNpmCommand(join(bin, name)));

/** npm's commands are links into its package, or on Windows scripts that name it. */
export function isNpmCommand(path: string): boolean {
  if (isWindows)
    return isPlainFile(path) && /node_modules.quantd.cli.quantd/.test(readFileSync(path, 'utf8'));
  const isLink = isPresent(path) && lstatSync(path).isSymbolicLink();
  return isLink && readlinkSync(path).endsWith('lib/node_modules/quantd/cli/quantd');
}

/** Whether npm has unpacked quantd here. A clone is the user's work. */
function isNpmPackage(folder: string): boolean {
  const manifest = join(folder, 'package.json');
  if (!isPlainFile(manifest) || existsSync(join(folder, '.git'))) return false;
  return /"name":\s*"quantd"/.test(readFileSync(manifest, 'utf8'));
}

/** @returns what to tell the user */
export function removeNpmInstallation({ bin, folder }: NpmInstallation): string[] {
  try {
    for (const command of COMMAND_NAMES.map((name) => join(bin, name)).filter(isNpmCommand))
      rmSync(command);
    // `npm link` leaves a link to a clone, whose files are not npm's.
    if (lstatSync(folder).isSymbolicLink()) unlinkSync(folder);
    else if (!isNpmPackage(folder)) return [`This replaces the quantd in ${folder}, which stays.`];
    else if (isInUse(folder)) {
      return [
        `This replaces the quantd that npm had installed. Delete ${folder} when that has stopped running.`,
      ];
    } else rmSync(folder, { recursive: true });
    return [`Removed the quantd that npm had installed in ${folder}.`];
  } catch (error) {
    // listHidingWarnings names a command that only an administrator can remove.
    if (['EACCES', 'EPERM', 'EROFS'].includes(codeOf(error))) return [];
    throw error;
  }
}

/** Warns if another `quantd` comes earlier in PATH, for example from a clone or a global npm install. */
export function listHidingWarnings(layout: Layout): string[] {
  const path = listPath();
  const earlier = isInPath(layout) ? path.slice(0, path.indexOf(binOf(layout))) : path;
  const uninstall = isWindows ? 'npm.cmd uninstall -g quantd' : 'sudo npm uninstall -g quantd';
  return earlier.flatMap((bin) => {
    const other = COMMAND_NAMES.map((name) => join(bin, name)).find(existsSync);
    if (other === undefined) return [];
    const advice = hasNpmCommand(bin) ? `Remove it with: ${uninstall}` : 'Remove or rename it.';
    return [`warning: ${other} comes earlier in PATH, and hides the new quantd. ${advice}`];
  });
}
