/** Adds ~/.local/bin to PATH in the startup files of the user's shells, and takes that line out again. */

import { spawnSync } from 'node:child_process';
import { appendFileSync, existsSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { reasonOf } from '../../proto/fault.ts';
import { type OwnFiles, sha256Of } from './own-files.ts';
import { isPresent } from './path-kinds.ts';

const COMMENT = "# Added by quantd's installer";
const SH_LINE = `case ":$PATH:" in *":$HOME/.local/bin:"*) ;; *) export PATH="$HOME/.local/bin:$PATH" ;; esac ${COMMENT}\n`;
const FISH_LINE = `contains $HOME/.local/bin $PATH; or set -gx PATH $HOME/.local/bin $PATH ${COMMENT}\n`;
const CSH_LINE = `if ( ":\${PATH}:" !~ *":\${HOME}/.local/bin:"* ) setenv PATH "\${HOME}/.local/bin:\${PATH}" ${COMMENT}\n`;
// Those that read .profile when they log in.
const POSIX_SHELLS = ['', 'sh', 'dash', 'ash', 'ksh', 'mksh'];
const ZSH_MS_MAX = 5000;

interface Profile {
  readonly path: string;
  readonly line: string;
  /** Whether the user's own shell reads the file, which is then created if it is missing. */
  readonly isRead: boolean;
  /** Whether to create it for other shells. */
  readonly isNeeded?: boolean;
}

const shellName = (): string => basename(process.env['SHELL'] ?? '');
const isCsh = (): boolean => ['csh', 'tcsh'].includes(shellName());

export function listProfiles(): Profile[] {
  const home = homedir();
  const shell = shellName();
  const fish = join(process.env['XDG_CONFIG_HOME'] || join(home, '.config'), 'fish');
  // These shells read only the first of their files that exists.
  const firstOf = (names: readonly string[]): string | undefined =>
    names.find((name) => existsSync(join(home, name))) ?? names.at(-1);
  const bashFiles = ['.bash_profile', '.bash_login', '.profile'];
  const cshFiles = ['.tcshrc', '.cshrc'];
  const loginFile =
    shell === 'bash' ? firstOf(bashFiles) : POSIX_SHELLS.includes(shell) && '.profile';
  return [
    ...bashFiles.toReversed().map((name) => ({
      path: join(home, name),
      line: SH_LINE,
      isRead: name === loginFile,
      isNeeded: name === '.profile',
    })),
    { path: join(home, '.bashrc'), line: SH_LINE, isRead: shell === 'bash' },
    { path: join(findZshFolder(), '.zshrc'), line: SH_LINE, isRead: shell === 'zsh' },
    ...cshFiles.map((name) => ({
      path: join(home, name),
      line: CSH_LINE,
      isRead: isCsh() && name === firstOf(cshFiles),
    })),
    {
      path: join(fish, 'conf.d', 'quantd.fish'),
      line: FISH_LINE,
      isRead: shell === 'fish',
      isNeeded: existsSync(fish),
    },
  ];
}

/** .zshenv may set ZDOTDIR without exporting it, so only zsh knows. */
function findZshFolder(): string {
  const { SHELL = '', ZDOTDIR } = process.env;
  const fallback = ZDOTDIR || homedir();
  if (shellName() !== 'zsh') return fallback;
  const options = { encoding: 'utf8', timeout: ZSH_MS_MAX } as const;
  const { stdout } = spawnSync(SHELL, ['-c', 'printf "\\n%s" "$ZDOTDIR"'], options);
  // The file may print something of its own first.
  return stdout?.split('\n').at(-1) || fallback;
}

// Latin-1 keeps every byte of a file, whatever its encoding is.
const readProfile = (path: string): string =>
  existsSync(path) ? readFileSync(path, 'latin1') : '';

/** @returns what to tell the user. It promises only what the files that their own shell reads will do. */
export function extendPath(files: OwnFiles): string[] {
  const command = isCsh()
    ? 'setenv PATH "$HOME/.local/bin:$PATH"'
    : 'export PATH="$HOME/.local/bin:$PATH"';
  const missing = '~/.local/bin is not in your PATH.';
  if (process.env['QUANTD_NO_MODIFY_PATH']) return [`${missing} Add it with: ${command}`];
  const wanted = listProfiles().filter(
    ({ path, isRead, isNeeded }) => isRead || isNeeded || existsSync(path),
  );
  const written = wanted.filter((profile) => addLine(files, profile));
  const refused = wanted.filter((profile) => profile.isRead && !written.includes(profile));
  const [first] = refused;
  if (first !== undefined) {
    const paths = refused.map(({ path }) => path).join(' and ');
    return [
      `${missing} The installer cannot write to ${paths}, so add this line there yourself:`,
      `  ${first.line.replace(` ${COMMENT}\n`, '')}`,
    ];
  }
  if (!written.some(({ isRead }) => isRead))
    return [
      `${missing} The installer does not know ${shellName()}, so add it in that shell's startup file.`,
    ];
  const names = written.map(({ path }) => basename(path)).join(', ');
  return [
    `New terminals will find quantd (see ${names}). If this one does not, run:`,
    `  ${command}`,
  ];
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
