/**
 * Installs or upgrades quantd for this user.
 *
 *   tarball ──▶ a new folder, tested ──▶ the switch ──▶ service, old files, PATH, menu
 *
 * Nothing that the user has changes before the switch, and nothing after it can undo the installation.
 */

import { createHash } from 'node:crypto';
import {
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { reasonOf } from '../../proto/fault.ts';
import { fillInstallScript, INSTALL_SCRIPTS_FOLDER } from '../../proto/system/install-scripts.ts';
import { printVerbatim } from '../format.ts';
import { rm } from '../system/files.ts';
import { findService, stopWaitingDaemon, upgradeService } from './daemons.ts';
import { isInUse } from './in-use.ts';
import { commandText, entryText, installCommand, isOwnFile } from './launchers.ts';
import { isWindows, type Layout } from './layout.ts';
import { addMenuEntry } from './menu-entry.ts';
import {
  findNpmInstallations,
  isInPath,
  listHidingWarnings,
  type NpmInstallation,
  removeNpmInstallation,
} from './other-installations.ts';
import { addToProfiles } from './shell-profiles.ts';
import { StagedFiles } from './staged-files.ts';
import { unpack } from './unpack.ts';

// A script that was killed leaves its temporary folder. A newer one may belong to a script that is still running.
const ABANDONED_MS = 24 * 60 * 60 * 1000;

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

interface Installed {
  readonly version: string;
  /** The folder of its files. */
  readonly home: string;
  readonly node: string;
}

export async function install(layout: Layout, tarball: string): Promise<void> {
  const isFile = lstatSync(layout.command, { throwIfNoEntry: false })?.isSymbolicLink() === false;
  if (isFile && !isOwnFile(layout.command))
    throw new Error(`${layout.command} is in the way. Move it elsewhere, and try again.`);
  const byNpm = findNpmInstallations(layout);
  const installed = await switchTo(layout, tarball);
  const whose = installed.node === layout.ownNode ? 'its own Node' : 'Node';
  printVerbatim([
    `Installed quantd ${installed.version} as ${layout.command}, with ${whose} ${process.versions.node}.`,
  ]);

  await attempt('replace the earlier version', () => replaceEarlier(layout, installed, byNpm));
  await attempt('search PATH', () => listHidingWarnings(layout));
  if (!isWindows) {
    await attempt('change PATH', () => extendPath(layout));
    await attempt('add a menu entry', () =>
      addMenuEntry(layout.command) ? ['The menu entry "quantd" opens the dashboard.'] : [],
    );
  }
  printVerbatim([
    `To uninstall: ${installCommand(layout)} ${isWindows ? '-Uninstall' : '--uninstall'}`,
  ]);
}

/** Prints the lines of a step that the installed program does not depend on. */
async function attempt(what: string, step: () => string[] | Promise<string[]>): Promise<void> {
  let lines: string[];
  try {
    lines = await step();
  } catch (error) {
    lines = [`warning: cannot ${what}: ${reasonOf(error)}`];
  }
  if (lines.length > 0) printVerbatim(lines);
}

async function switchTo(layout: Layout, tarball: string): Promise<Installed> {
  const files = new StagedFiles();
  let home: string | undefined;
  // Ctrl-C must not end this process between two steps. It still ends a child, and this then rolls back.
  const ignore = (): void => undefined;
  for (const signal of SIGNALS) process.on(signal, ignore);
  try {
    files.makeFolder(layout.versions);
    home = mkdtempSync(join(layout.versions, 'quantd-'));
    const { version, nodeMin } = unpack(tarball, home);
    const node = stageNode(files, layout);
    stageInstaller(files, layout, home, tarball);
    // A scheduled task needs a path that outlasts this version.
    if (isWindows)
      files.copy(join(home, 'build/supervisor.mjs'), join(layout.folder, 'supervisor.mjs'));
    files.writeText(layout.command, commandText(layout, node), 0o755);
    files.writeText(layout.entry, entryText(layout, basename(home), nodeMin));
    await files.commit();
    return { version, home, node };
  } catch (error) {
    if (home !== undefined) rmSync(home, { recursive: true, force: true });
    files.discard();
    throw error;
  } finally {
    for (const signal of SIGNALS) process.off(signal, ignore);
  }
}

/** Keeps the Node that the script has downloaded into its temporary folder. @returns the Node to use */
function stageNode(files: StagedFiles, { folder, ownNode }: Layout): string {
  const from = dirname(process.execPath);
  if (!isSameFolder(dirname(from), folder)) return process.execPath;
  if (basename(from) !== basename(dirname(ownNode))) {
    files.copy(join(from, 'LICENSE'), join(dirname(ownNode), 'LICENSE'));
    files.copy(process.execPath, ownNode);
  }
  return ownNode;
}

const isSameFolder = (one: string, other: string): boolean =>
  realpathSync.native(one) === realpathSync.native(other);

/** With these copies, the user can uninstall or repair quantd without downloading it again. */
function stageInstaller(
  files: StagedFiles,
  { folder }: Layout,
  home: string,
  tarball: string,
): void {
  const source = {
    name: 'quantd.tgz',
    sha256: createHash('sha256').update(readFileSync(tarball)).digest('hex'),
  };
  const script = isWindows ? 'install.ps1' : 'install.sh';
  const template = readFileSync(join(home, INSTALL_SCRIPTS_FOLDER, script), 'utf8');
  files.copy(tarball, join(folder, source.name));
  files.writeText(join(folder, script), fillInstallScript(script, template, source));
  files.copy(join(home, 'build/installer.mjs'), join(folder, 'installer.mjs'));
}

/** If the service cannot be moved, this throws before it deletes the files that the service needs. */
async function replaceEarlier(
  layout: Layout,
  { home, node }: Installed,
  byNpm: readonly NpmInstallation[],
): Promise<string[]> {
  await stopWaitingDaemon();
  const service = findService();
  const lines = service === undefined ? [] : [await upgradeService(service, layout, node)];

  const older = listFolder(layout.versions).filter((folder) => folder !== home);
  if ([...older, ...byNpm.map(({ folder }) => folder)].some(isInUse)) {
    lines.push(
      'The earlier quantd is still running. Its runs will finish; restart quantd up or quantd join to use this version.',
    );
  }
  lines.push(...byNpm.flatMap((installation) => removeNpmInstallation(installation, layout)));
  const abandoned = listFolder(layout.folder).filter(
    (path) =>
      basename(path).startsWith('tmp-') && Date.now() - statSync(path).mtimeMs > ABANDONED_MS,
  );
  const spareNode = node === layout.ownNode ? [] : [dirname(layout.ownNode)];
  for (const folder of [...older, ...spareNode, ...abandoned]) {
    if (!isInUse(folder)) await rm(folder, { recursive: true, force: true });
  }
  return lines;
}

const listFolder = (folder: string): string[] =>
  readdirSync(folder).map((name) => join(folder, name));

function extendPath(layout: Layout): string[] {
  if (isInPath(layout)) return [];
  const command = 'export PATH="$HOME/.local/bin:$PATH"';
  const profiles = process.env['QUANTD_NO_MODIFY_PATH'] ? [] : addToProfiles();
  if (profiles.length === 0) return [`~/.local/bin is not in your PATH. Add it with: ${command}`];
  const names = profiles.map((path) => basename(path)).join(', ');
  return [
    `New terminals will find quantd (see ${names}). If this one does not, run:`,
    `  ${command}`,
  ];
}
