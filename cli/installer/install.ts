/**
 * Installs or upgrades quantd for this user.
 *
 *   tarball ──▶ a new folder, tested ──▶ the switch, tested ──▶ service, old files, PATH, menu
 *
 * Nothing that the user has changes before the switch, and nothing after it can undo the installation.
 */

import { mkdirSync, readFileSync, realpathSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { reasonOf } from '../../proto/fault.ts';
import { fillInstallScript, INSTALL_SCRIPTS_FOLDER } from '../../proto/system/install-scripts.ts';
import { printVerbatim } from '../format.ts';
import { rename } from '../system/files.ts';
import { openOwnFiles } from './adopt.ts';
import { findService, stopWaitingDaemon, upgradeService } from './daemons.ts';
import { isInUse, listCommands } from './in-use.ts';
import { commandText, entryText, installCommand, lastingPath } from './launchers.ts';
import { isWindows, type Layout, SCRIPT_NAME } from './layout.ts';
import { addMenuEntry } from './menu-entry.ts';
import {
  findNpmInstallations,
  isInPath,
  listHidingWarnings,
  type NpmInstallation,
  removeNpmInstallation,
} from './other-installations.ts';
import { type OwnFiles, sha256Of } from './own-files.ts';
import { randomName } from './receipts.ts';
import { extendPath } from './shell-profiles.ts';
import { checkCommand, decompress, listPackage, unpack } from './unpack.ts';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

interface Installed {
  readonly version: string;
  /** The folder of its files. */
  readonly home: string;
  readonly node: string;
}

export async function install(layout: Layout, tarball: string): Promise<void> {
  // An uninstaller may remove the package while this waits for its turn.
  const bytes = readFileSync(tarball);
  const files = await openOwnFiles(layout);
  try {
    await installPackage(files, layout, bytes);
  } finally {
    files.close();
  }
}

/** For a daemon that restarts by itself afterwards. The service, PATH and the menu stay as they are. */
export async function upgrade(layout: Layout, tarball: string): Promise<void> {
  const files = await openOwnFiles(layout);
  try {
    const { home, version } = await switchTo(files, layout, readFileSync(tarball));
    checkCommand(layout.command, version);
    await attempt('remove earlier versions', async () => {
      await files.removeScratch();
      for (const folder of files.listIn(layout.versions))
        if (folder !== home && !isInUse(folder)) await files.remove(folder);
      return [];
    });
  } finally {
    files.close();
  }
}

async function installPackage(files: OwnFiles, layout: Layout, tarball: Buffer): Promise<void> {
  const byNpm = findNpmInstallations(layout);
  const installed = await switchTo(files, layout, tarball);
  checkCommand(layout.command, installed.version);
  const whose = installed.node === layout.ownNode ? 'its own Node' : 'Node';
  printVerbatim([
    `Installed quantd ${installed.version} as ${layout.command}, with ${whose} ${process.versions.node}.`,
  ]);

  await attempt('replace the earlier version', () =>
    replaceEarlier(files, layout, installed, byNpm),
  );
  await attempt('search PATH', () => listHidingWarnings(layout));
  if (!isWindows) {
    await attempt('change PATH', () => (isInPath(layout) ? [] : extendPath(files)));
    await attempt('add a menu entry', () => addMenuEntry(files, layout.command));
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

async function switchTo(files: OwnFiles, layout: Layout, tarball: Buffer): Promise<Installed> {
  // Ctrl-C must not end this process between two steps. It still ends a child, and this then rolls back.
  const ignore = (): void => undefined;
  for (const signal of SIGNALS) process.on(signal, ignore);
  try {
    const archive = decompress(tarball);
    const home = join(layout.versions, `quantd-${randomName()}`);
    // A file that is only half unpacked would not have the digest in the receipt.
    const unpacked = files.reserveScratch(home);
    mkdirSync(unpacked);
    const { version, nodeMin } = unpack(archive, unpacked);
    files.record(listPackage(archive, home));
    await rename(unpacked, home);
    const node = stageNode(files, layout);
    stageInstaller(files, layout, home, tarball);
    if (isWindows) files.stage(layout.supervisor, readFileSync(join(home, 'build/supervisor.mjs')));
    files.stage(layout.command, commandText(layout, node), 0o755);
    files.stage(layout.entry, entryText(layout, basename(home), { node, nodeMin }));
    await files.commit();
    return { version, home, node };
  } catch (error) {
    await files.rollBack();
    throw error;
  } finally {
    for (const signal of SIGNALS) process.off(signal, ignore);
  }
}

/** Keeps the Node that the script has downloaded into its temporary folder. @returns the Node to use */
function stageNode(files: OwnFiles, { folder, ownNode }: Layout): string {
  const from = dirname(process.execPath);
  if (!isSameFolder(dirname(from), folder)) return lastingPath(process.execPath);
  if (basename(from) !== basename(dirname(ownNode))) {
    files.stage(join(dirname(ownNode), 'LICENSE'), readFileSync(join(from, 'LICENSE')));
    files.stage(ownNode, readFileSync(process.execPath), 0o755);
  }
  return ownNode;
}

const isSameFolder = (one: string, other: string): boolean =>
  realpathSync.native(one) === realpathSync.native(other);

function stageInstaller(files: OwnFiles, layout: Layout, home: string, tarball: Buffer): void {
  const source = { name: basename(layout.tarball), sha256: sha256Of(tarball) };
  const template = readFileSync(join(home, INSTALL_SCRIPTS_FOLDER, SCRIPT_NAME), 'utf8');
  files.stage(layout.tarball, tarball);
  files.stage(layout.script, fillInstallScript(SCRIPT_NAME, template, source));
  files.stage(layout.installer, readFileSync(join(home, 'build/installer.mjs')));
}

/** If the service cannot be moved, this throws before it deletes the files that the service needs. */
async function replaceEarlier(
  files: OwnFiles,
  layout: Layout,
  { home, node }: Installed,
  byNpm: readonly NpmInstallation[],
): Promise<string[]> {
  const earlierCommands = listCommands(layout.entry);
  await files.removeScratch();
  await stopWaitingDaemon();
  const service = findService();
  const lines = service === undefined ? [] : [await upgradeService(service, layout, node)];

  const older = files.listIn(layout.versions).filter((folder) => folder !== home);
  const hasCommand = listCommands(layout.entry).some((pid) => earlierCommands.includes(pid));
  if (hasCommand || [...older, ...byNpm.map(({ folder }) => folder)].some(isInUse)) {
    lines.push(
      'The earlier quantd is still running. Its runs will finish; restart quantd up or quantd join to use this version.',
    );
  }
  lines.push(...byNpm.flatMap(removeNpmInstallation));
  const spareNode = node === layout.ownNode ? [] : [dirname(layout.ownNode)];
  for (const folder of hasCommand ? [] : [...older, ...spareNode]) {
    if (!isInUse(folder)) await files.remove(folder);
  }
  return lines;
}
