/** Adds ~/.local/bin to PATH in the startup files of the user's shells, and takes that line out again. */

import {
  appendFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { homedir } from 'node:os';
import { basename, dirname, join } from 'node:path';

const COMMENT = "# Added by quantd's installer";
const SH_LINE = `case ":$PATH:" in *":$HOME/.local/bin:"*) ;; *) export PATH="$HOME/.local/bin:$PATH" ;; esac ${COMMENT}\n`;
const FISH_LINE = `contains $HOME/.local/bin $PATH; or set -gx PATH $HOME/.local/bin $PATH ${COMMENT}\n`;

interface Profile {
  readonly path: string;
  readonly line: string;
  /** Whether to create the file if it is missing. */
  readonly isNeeded: boolean;
}

function listProfiles(): Profile[] {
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
export function addToProfiles(): string[] {
  return listProfiles()
    .filter(({ path, isNeeded }) => isNeeded || existsSync(path))
    .filter(addLine)
    .map(({ path }) => path);
}

function addLine({ path, line }: Profile): boolean {
  let text: string | undefined;
  try {
    text = readProfile(path);
    if (text.includes(line)) return true;
    mkdirSync(dirname(path), { recursive: true });
    appendFileSync(path, text === '' || text.endsWith('\n') ? line : `\n${line}`);
    return true;
  } catch {
    // A full disk may have taken half of the line, which would break the shell.
    if (text !== undefined && readProfile(path) !== text) truncateSync(path, text.length);
    return false;
  }
}

export function removeFromProfiles(): void {
  for (const { path, line } of listProfiles()) {
    const text = readProfile(path);
    if (!text.includes(line)) continue;
    // The file may be a link into a repository of dotfiles, which has to stay a link.
    if (text === line && lstatSync(path).isFile()) rmSync(path);
    else replaceFile(realpathSync(path), text.replaceAll(line, ''));
  }
}

function replaceFile(path: string, text: string): void {
  const temporary = `${path}.${process.pid}.new`;
  try {
    writeFileSync(temporary, text, { encoding: 'latin1', mode: statSync(path).mode });
    renameSync(temporary, path);
  } finally {
    rmSync(temporary, { force: true });
  }
}
