/** Adds ~/.local/bin to PATH in the startup files of the user's shells, and takes that line out again. */

import { appendFileSync, existsSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { reasonOf } from '../../proto/fault.ts';
import { type OwnFiles, sha256Of } from './own-files.ts';
import { isPresent } from './path-kinds.ts';

const COMMENT = "# Added by quantd's installer";
const SH_LINE = `case ":$PATH:" in *":$HOME/.local/bin:"*) ;; *) export PATH="$HOME/.local/bin:$PATH" ;; esac ${COMMENT}\n`;
const FISH_LINE = `contains $HOME/.local/bin $PATH; or set -gx PATH $HOME/.local/bin $PATH ${COMMENT}\n`;

interface Profile {
  readonly path: string;
  readonly line: string;
  /** Whether to create the file if it is missing. */
  readonly isNeeded: boolean;
}

export function listProfiles(): Profile[] {
  const { SHELL = '', ZDOTDIR, XDG_CONFIG_HOME } = process.env;
  const home = homedir();
  const shell = basename(SHELL);
  const fish = join(XDG_CONFIG_HOME || join(home, '.config'), 'fish');
  return [
    { path: join(home, '.profile'), line: SH_LINE, isNeeded: true },
    // bash skips .profile if it finds one of these two.
    { path: join(home, '.bash_profile'), line: SH_LINE, isNeeded: false },
    { path: join(home, '.bash_login'), line: SH_LINE, isNeeded: false },
    { path: join(home, '.bashrc'), line: SH_LINE, isNeeded: shell === 'bash' },
    { path: join(ZDOTDIR || home, '.zshrc'), line: SH_LINE, isNeeded: shell === 'zsh' },
    {
      path: join(fish, 'conf.d', 'quantd.fish'),
      line: FISH_LINE,
      isNeeded: shell === 'fish' || existsSync(fish),
    },
  ];
}

// Latin-1 keeps every byte of a file, whatever its encoding is.
const readProfile = (path: string): string =>
  existsSync(path) ? readFileSync(path, 'latin1') : '';

/** @returns the files that have the line now; a read-only one is left out */
export function addToProfiles(files: OwnFiles): string[] {
  return listProfiles()
    .filter(({ path, isNeeded }) => isNeeded || existsSync(path))
    .filter((profile) => addLine(files, profile))
    .map(({ path }) => path);
}

function addLine(files: OwnFiles, { path, line }: Profile): boolean {
  let text: string | undefined;
  try {
    text = readProfile(path);
    if (text.includes(line)) return true;
    files.makeFolder(dirname(path));
    if (!isPresent(path)) files.record([{ kind: 'file', path, sha256: sha256Of(line) }]);
    appendFileSync(path, text === '' || text.endsWith('\n') ? line : `\n${line}`);
    return true;
  } catch {
    // A full disk may have taken half of the line, which would break the shell.
    if (text !== undefined && readProfile(path) !== text) truncateSync(path, text.length);
    return false;
  }
}

/**
 * Takes the line out of the user's own files. They are edited in place, which keeps their links, owner and permissions.
 * @returns warnings
 */
export function removeFromProfiles(files: OwnFiles): string[] {
  return listProfiles().flatMap(({ path, line }) => {
    const text = readProfile(path);
    if (!text.includes(line) || files.owns(path)) return [];
    const rest = text.replaceAll(line, '');
    try {
      // The padding keeps the file valid if this process is killed between the two calls.
      writeFileSync(path, rest.padEnd(text.length, '\n'), { encoding: 'latin1', flag: 'r+' });
      truncateSync(path, rest.length);
      return [];
    } catch (error) {
      return [`warning: cannot remove quantd's line from ${path}: ${reasonOf(error)}`];
    }
  });
}
