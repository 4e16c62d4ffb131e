/** The commands that quantd suggests, where sh and PowerShell spell them differently. */

import { shellWord } from '../encoding/escape.ts';

export interface Shell {
  /** Runs a program by its path. */
  run(argv: readonly string[]): string;
  remove(paths: readonly string[]): string;
  restrictToOwner(directory: string): string;
  setVariable(name: string, value: string): string;
  unsetVariable(name: string): string;
  stop(pid: number): string;
  kill(pid: number): string;
}

export const sh: Shell = {
  run: (argv) => argv.map(shellWord).join(' '),
  remove: (paths) => `rm ${paths.map(shellWord).join(' ')}`,
  restrictToOwner: (directory) => `chmod 700 ${shellWord(directory)}`,
  setVariable: (name, value) => `export ${name}=${shellWord(value)}`,
  unsetVariable: (name) => `unset ${name}`,
  stop: (pid) => `kill ${pid}`,
  kill: (pid) => `kill -KILL ${pid}`,
};

export const powerShell: Shell = {
  run: (argv) => `& ${argv.map(powerShellString).join(' ')}`,
  remove: (paths) => `Remove-Item -LiteralPath ${paths.map(powerShellString).join(', ')}`,
  restrictToOwner: (directory) =>
    `icacls ${powerShellString(directory)} /inheritance:r /grant:r "$($env:USERNAME):(OI)(CI)F"`,
  setVariable: (name, value) => `$env:${name} = ${powerShellString(value)}`,
  unsetVariable: (name) => `Remove-Item Env:${name}`,
  stop: (pid) => `Stop-Process -Id ${pid}`,
  kill: (pid) => `Stop-Process -Force -Id ${pid}`,
};

/** A string literal. Typographic quotes would end it too. */
export function powerShellString(text: string): string {
  return `'${text.replace(/['‘-‛]/g, '$&$&')}'`;
}
