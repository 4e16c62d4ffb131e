/**
 * Finds the files of an installation that has no receipt: 0.9.0 wrote none, and a user may have deleted the program's folder.
 * Each file has to prove by its contents that the installer wrote it.
 */

import { readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { MARK, nodeLine } from './launchers.ts';
import { isWindows, type Layout } from './layout.ts';
import { listMenuFiles, macApp } from './menu-entry.ts';
import { OwnFiles, sha256Of } from './own-files.ts';
import { isPlainFile, isPlainFolder } from './path-kinds.ts';
import type { Entry } from './receipts.ts';
import { listProfiles } from './shell-profiles.ts';
import { decompress, listPackage } from './unpack.ts';

const SCRIPT_MARK = '# Installs quantd for this user on ';
// A file that was created with its text, and not filled later, has these two times close together.
const CREATION_MS_MAX = 100;

const read = (path: string): string => (isPlainFile(path) ? readFileSync(path, 'utf8') : '');
const isMarked = (path: string): boolean => read(path).includes(MARK);
const digestOf = (path: string): string => sha256Of(readFileSync(path));
const toFile = (path: string): Entry => ({ kind: 'file', path, sha256: digestOf(path) });
const toFolder = (path: string): Entry => ({ kind: 'folder', path });

function listFolder(folder: string, pattern: RegExp): string[] {
  const names = isPlainFolder(folder) ? readdirSync(folder) : [];
  return names.filter((name) => pattern.test(name)).map((name) => join(folder, name));
}

export async function openOwnFiles(layout: Layout): Promise<OwnFiles> {
  const files = await OwnFiles.open(layout.folder);
  if (files.owns(layout.installer) && files.owns(layout.entry)) return files;
  files.adopt([
    ...findCopies(layout),
    ...findVersions(layout),
    ...findNode(layout),
    ...findTemporaryFolders(layout),
    ...(isWindows ? [] : [...findMenuEntry(layout), ...findProfiles()]),
  ]);
  return files;
}

/** The files at fixed paths, and those that a killed upgrade has staged beside them. */
function findCopies({ command, entry, installer, script, tarball }: Layout): Entry[] {
  const withStaged = (path: string): string[] => [
    path,
    ...listFolder(dirname(path), /\.\d+\.new$/).filter((each) => each.startsWith(`${path}.`)),
  ];
  const marked = [command, entry, installer].flatMap(withStaged).filter(isMarked);
  const scripts = withStaged(script).filter((path) => read(path).includes(SCRIPT_MARK));
  const tarballs = withStaged(tarball).filter(
    (path) => isPlainFile(path) && scripts.some((each) => read(each).includes(digestOf(path))),
  );
  const folders = isMarked(command) ? [toFolder(dirname(command))] : [];
  return [...[...marked, ...scripts, ...tarballs].map(toFile), ...folders];
}

/** The copy of the package says which files a version has. */
function findVersions({ script, tarball, versions, supervisor }: Layout): Entry[] {
  if (!isPlainFile(tarball) || !read(script).includes(digestOf(tarball))) return [];
  const archive = decompress(readFileSync(tarball));
  const entries = listFolder(versions, /^quantd-\w{6}$/)
    .filter((home) => isMarked(join(home, 'build', 'installer.mjs')))
    .flatMap((home) => listPackage(archive, home));
  const copies = entries
    .filter(({ path }) => isWindows && basename(path) === basename(supervisor))
    .map((entry) => ({ ...entry, path: supervisor }));
  return [toFolder(versions), ...entries, ...copies];
}

function findNode(layout: Layout): Entry[] {
  const { command, ownNode } = layout;
  // The lines around it differ between versions.
  if (!isMarked(command) || !read(command)?.includes(nodeLine(layout, ownNode))) return [];
  const paths = [ownNode, `${ownNode}.old`, join(dirname(ownNode), 'LICENSE')];
  return [toFolder(dirname(ownNode)), ...paths.filter(isPlainFile).map(toFile)];
}

/** This installer is running from such a folder too. */
function findTemporaryFolders({ folder }: Layout): Entry[] {
  const own = basename(dirname(fileURLToPath(import.meta.url)));
  return listFolder(folder, /^tmp-/)
    .filter((path) => basename(path) !== own && isMarked(join(path, 'installer.mjs')))
    .map((path) => ({ kind: 'scratch', path }));
}

function findMenuEntry({ command }: Layout): Entry[] {
  const found = listMenuFiles(command).filter(({ path, text }) => read(path) === text);
  const isApp = found.some(({ path }) => path.startsWith(macApp()));
  const folders = isApp ? ['.', 'Contents', 'Contents/MacOS'] : [];
  return [
    ...found.map(({ path }) => toFile(path)),
    ...folders.map((name) => toFolder(join(macApp(), name))),
  ];
}

function findProfiles(): Entry[] {
  return listProfiles()
    .filter(({ path, line }) => read(path) === line)
    .filter(({ path }) => statSync(path).mtimeMs - statSync(path).birthtimeMs < CREATION_MS_MAX)
    .map(({ path }) => toFile(path));
}
