/** Generates the small files that start an installed quantd: the command, and the entry file behind it. */

import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { posixWord, shellWord } from '../../proto/encoding/escape.ts';
import { ENTRY_NAME } from '../../proto/system/install-scripts.ts';
import { CMD_LINE_VARIABLE } from '../system/powershell-arguments.ts';
import { isWindows, type Layout } from './layout.ts';

export const MARK = "Written by quantd's installer";

/** The command that runs the installed copy of the install script. */
export function installCommand({ script }: Layout): string {
  return isWindows
    ? `powershell -ExecutionPolicy Bypass -File "${script}"`
    : `sh ${shellWord(script)}`;
}

/**
 * The command may fall back on any Node in PATH, so this file checks the version, in syntax that old ones read. A service,
 * and a command that outlasts an upgrade, still name the earlier Node; this file hands them over to the installer's.
 */
export function entryText(
  layout: Layout,
  versionFolder: string,
  { node, nodeMin }: { readonly node: string; readonly nodeMin: string },
): string {
  const advice = `is too old for quantd. To get a newer one, run: ${installCommand(layout)}`;
  return `// ${MARK}.
if (process.versions.node.localeCompare(${JSON.stringify(nodeMin)}, 'en', { numeric: true }) < 0) {
  const fs = require('fs');
  const node = ${JSON.stringify(node)};
  if (fs.existsSync(node) && fs.realpathSync(node) !== fs.realpathSync(process.execPath)) {
    const args = process.argv.slice(1);
    if (process.platform !== 'win32' && process.execve) process.execve(node, [node].concat(args), process.env);
    const status = require('child_process').spawnSync(node, args, { stdio: 'inherit' }).status;
    process.exit(status === null ? 3 : status);
  }
  console.error('error: Node ' + process.versions.node + ${JSON.stringify(` ${advice}`)});
  process.exit(3);
}
import(${JSON.stringify(`./versions/${versionFolder}/cli/quantd`)});
`;
}

/** Homebrew's path of Node has the version, which `brew upgrade` removes. Its link in `opt` stays, also for the Finder. */
export function lastingPath(node: string): string {
  const link = node.replace(/\/Cellar\/([^/]+)\/[^/]+\/bin\/node$/, '/opt/$1/bin/node');
  return existsSync(link) ? link : node;
}

/** A version manager may remove `node` later. The command then tries the one in PATH. */
export function commandText(layout: Layout, node: string): string {
  return isWindows ? batchCommand(layout, node) : shellCommand(layout, node);
}

/** The line of the command that names its Node. */
export function nodeLine(layout: Layout, node: string): string {
  return isWindows ? `set "quantd_node=${batchPath(layout, node)}"` : `node=${posixWord(node)}`;
}

const NO_NODE = 'error: the Node that quantd used is gone. To get another, run:';

function shellCommand(layout: Layout, node: string): string {
  return `#!/bin/sh
# ${MARK}.
${nodeLine(layout, node)}
if [ ! -x "$node" ] && ! node=$(command -v node); then
  printf '%s\\n' ${posixWord(`${NO_NODE} ${installCommand(layout)}`)} >&2
  exit 3
fi
exec "$node" ${posixWord(layout.entry)} "$@"
`;
}

/**
 * PowerShell's execution policy does not apply to a batch file. After each command, cmd reads on from its last offset,
 * possibly in a file that an upgrade has replaced. So the path of Node, whose length varies, comes last.
 */
function batchCommand(layout: Layout, node: string): string {
  return [
    '@echo off',
    `rem ${MARK}.`,
    // Only delayed expansion copies the line without parsing it, and it would remove each ! from the arguments.
    'setlocal EnableDelayedExpansion',
    `set "${CMD_LINE_VARIABLE}=!cmdcmdline!"`,
    'setlocal DisableDelayedExpansion',
    'goto find',
    ':run',
    `"%quantd_node%" "%~dp0..\\${ENTRY_NAME}" %*`,
    'exit /b %errorlevel%',
    ':find',
    nodeLine(layout, node),
    'if not exist "%quantd_node%" for %%n in (node.exe) do set "quantd_node=%%~$PATH:n"',
    'if exist "%quantd_node%" goto run',
    `echo ${NO_NODE} powershell -ExecutionPolicy Bypass -File "%~dp0..\\install.ps1" 1>&2`,
    'exit /b 3',
    '',
  ].join('\r\n');
}

/** cmd reads a batch file in the console's code page, so variables stand in for a user's name. */
function batchPath({ ownNode }: Layout, node: string): string {
  if (node === ownNode) return '%~dp0..\\node\\node.exe';
  const home = `${homedir()}\\`;
  const [start, rest] = node.startsWith(home)
    ? ['%USERPROFILE%\\', node.slice(home.length)]
    : ['', node];
  return start + rest.replaceAll('%', '%%');
}
