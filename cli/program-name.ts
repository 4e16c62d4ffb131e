/** Names the program in printed commands as the user typed it, so that they also run in a clone. */

import { basename, delimiter, dirname } from 'node:path';
import { shellWord } from '../proto/encoding/escape.ts';
import { ENTRY_NAME } from '../proto/system/install-scripts.ts';
import { layoutOf } from './installer/layout.ts';
import { pathText } from './path-text.ts';
import { resolve } from './system/paths.ts';

/** `quantd`, or a path such as `cli/quantd` if the shell has not found it in PATH. */
export function programName(
  script = process.argv[1] ?? '',
  path = process.env['PATH'] ?? '',
): string {
  const file = resolve(findCommand(script));
  const isInPath = path.split(delimiter).some((folder) => resolve(folder) === dirname(file));
  // On Windows, and with pnpm, a shim in PATH starts the installed package's launcher.
  const isInstalled = file.endsWith('/node_modules/quantd/cli/quantd');
  if (basename(file) !== 'quantd' || isInPath || isInstalled) return 'quantd';
  const typed = pathText(file);
  return shellWord(typed.includes('/') ? typed : `./${typed}`);
}

/** The install script's command starts an entry file, which the user has not typed. */
function findCommand(script: string): string {
  return basename(script) === ENTRY_NAME ? layoutOf(dirname(script)).command : script;
}

/** A command to paste, with its paths as short as possible. */
export function commandText(args: readonly string[]): string {
  return [programName(), ...args.map((word) => shellWord(pathText(word)))].join(' ');
}

// The commands of a cluster are left out: a hint may mean them for another machine.
const LOCAL_COMMAND =
  /(?<![^\s(])quantd(?= (?:attach|bugreport|cancel|choose|clean|convert|doctor|imatrix|import|inspect|logs|plan|publish|quantize|recipe|release|reproduce|retouch|retry|runs|score|status|tune|verify)(?![\w/-]))/g;

/** Renames the program in the commands that a hint or a notice contains. */
export function withProgramName(text: string): string {
  return text.replace(LOCAL_COMMAND, () => programName());
}
