/**
 * Read-only access to a finished release on a local disk.
 *
 *   path ──▶ openReleaseFolder ──▶ ReleaseFolder (ports/release.ts): list, open, read, hash
 *
 * The real path of a file must be inside the folder: a release is untrusted, and a link in it could name any
 * file of this machine.
 */

import { type BigIntStats, constants, type Dirent } from 'node:fs';
import { open, readdir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join, sep } from 'node:path';
import { exitCodes, FaultError, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';
import { codeOf } from '../../../proto/system-faults.ts';
import type { FolderEntry, ReleaseFile, ReleaseFolder } from '../../ports/release.ts';
import { system } from '../system/system.ts';
import type { FileHasher } from './direct-hash.ts';
import { fill } from './file-access.ts';

// A release has about ten files for each type; a folder with this many is not a release.
const ENTRIES_MAX = 10_000;

/**
 * @param path of the folder, or of a file in it
 * @throws FaultError if there is neither
 */
export async function openReleaseFolder(path: string, hasher: FileHasher): Promise<ReleaseFolder> {
  const found = await faultsOf(path, () => stat(path)).catch((error: unknown) => {
    if (!(error instanceof FaultError) || error.kind !== folderFaults.missing) throw error;
    const detail = { file: path, why: 'this path does not exist', hint: whichPath };
    throw new FaultError(error.kind, detail, { cause: error });
  });
  if (!found.isFile() && !found.isDirectory()) {
    throw new FaultError(folderFaults.notFolder, { file: path });
  }
  const named = found.isFile() ? basename(path) : undefined;
  const root = await faultsOf(path, () => realpath(named === undefined ? path : dirname(path)));
  return {
    path: system.toPortablePath(root),
    named,
    list: () => listFolder(root),
    open: (file) => openInside(root, file, { hasher, mayLead: file === named }),
  };
}

async function listFolder(root: string): Promise<FolderEntry[]> {
  const top = await entriesOf(root, '');
  const isHidden = ({ name }: Dirent): boolean => name.startsWith('.');
  // .git, .cache and .quantd belong to the tools that made or fetched the folder.
  const folders = top.filter((entry) => entry.isDirectory() && !isHidden(entry));
  const files = top.filter((entry) => !entry.isDirectory()).map(({ name }) => name);
  for (const { name } of folders) {
    // Lists folders inside a release's folder, but does not look into them.
    const found = await entriesOf(root, name);
    files.push(...found.map((entry) => `${name}/${entry.name}`));
    if (files.length > ENTRIES_MAX) throw new FaultError(folderFaults.tooMany, { file: root });
  }
  const entries: FolderEntry[] = [];
  for (const file of files.sort()) entries.push(await faultsOf(file, () => entryOf(root, file)));
  return entries;
}

function entriesOf(root: string, folder: string): Promise<Dirent[]> {
  return faultsOf(folder, () => readdir(join(root, folder), { withFileTypes: true }));
}

async function entryOf(root: string, file: string): Promise<FolderEntry> {
  const found = await inside(root, file);
  if ('refused' in found) return { file, bytes: 0, refused: found.refused };
  return { file, bytes: found.bytes };
}

/** The real path of a file, or the reason why it cannot be used. */
async function inside(
  root: string,
  file: string,
  mayLead = false,
): Promise<{ readonly path: string; readonly bytes: number } | { readonly refused: string }> {
  let path: string;
  try {
    path = await realpath(join(root, file));
  } catch (error) {
    if (codeOf(error) === 'ELOOP') return { refused: 'a symbolic link loop' };
    // A broken link is an entry of the folder; a missing file is left to the caller.
    if (codeOf(error) !== 'ENOENT') throw error;
    return { refused: 'missing' };
  }
  if (!mayLead && !path.startsWith(join(root, sep)))
    return { refused: 'a link that points outside the folder' };
  const found = await stat(path);
  return found.isFile() ? { path, bytes: found.size } : { refused: 'not a regular file' };
}

async function openInside(
  root: string,
  file: string,
  { hasher, mayLead }: { readonly hasher: FileHasher; readonly mayLead: boolean },
): Promise<ReleaseFile> {
  const found = await faultsOf(file, () => inside(root, file, mayLead));
  if ('refused' in found) {
    const kind = found.refused === 'missing' ? folderFaults.missing : folderFaults.outside;
    throw new FaultError(kind, { file, why: found.refused });
  }
  const { path } = found;
  // A link that has replaced the file meanwhile is not followed.
  const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  const handle = await faultsOf(file, () => open(path, flags));
  const opened = versionOf(await handle.stat({ bigint: true }));
  return {
    bytes: found.bytes,
    isUnchanged: () =>
      stat(join(root, file), { bigint: true }).then(
        (now) => versionOf(now) === opened,
        () => false,
      ),
    read: (offset, into, signal) =>
      faultsOf(file, async () => {
        const byte = offset + (await fill(handle, offset, into, signal));
        if (byte < offset + into.length)
          throw new FaultError(folderFaults.endsEarly, { file, byte });
      }),
    hash: (offset, pieces, chain, signal, sums) =>
      faultsOf(file, () => {
        const part = { path, offset, pieces, chain, sums };
        return hasher.sha256Pieces(part, signal);
      }),
    close: () => handle.close(),
  };
}

const versionOf = ({ ino, size, mtimeNs, ctimeNs }: BigIntStats): string =>
  [ino, size, mtimeNs, ctimeNs].join();

/** Turns the system's errors for a file into faults; everything else passes unchanged. */
async function faultsOf<Result>(file: string, action: () => Promise<Result>): Promise<Result> {
  try {
    return await action();
  } catch (error) {
    const code = codeOf(error);
    if (!/^E[A-Z0-9]+$/.test(code)) throw error;
    const kind = kinds.get(code) ?? folderFaults.unreadable;
    throw new FaultError(kind, { file, why: code }, { cause: error });
  }
}

const { mismatch, input } = exitCodes;
const whichPath = 'specify the folder that contains quantd.lock.json, or a file in it';
const again = 'download the file again from where the release is published';

export const folderFaults = {
  notFolder: {
    code: 'QD-6550',
    exit: input,
    what: 'the path to verify is neither a folder nor a file',
    remedies: [step(whichPath)],
  },
  tooMany: {
    code: 'QD-6551',
    exit: input,
    what: 'the folder has too many files to be a release',
    remedies: [step(whichPath)],
  },
  missing: {
    code: 'QD-6552',
    exit: mismatch,
    what: 'a file of the release is missing',
    remedies: [step(again)],
  },
  outside: {
    code: 'QD-6553',
    exit: mismatch,
    what: 'an entry of the release is a link or a special file',
    remedies: [inTerminal('put the file itself into the folder: cp --dereference')],
  },
  unreadable: {
    code: 'QD-6554',
    exit: mismatch,
    what: 'a file of the release cannot be read',
    remedies: [step('check its permissions and the disk')],
  },
  endsEarly: {
    code: 'QD-6555',
    exit: mismatch,
    what: 'a file of the release shrank while it was read',
    remedies: [step('wait until no program writes to it, then verify it again')],
  },
  inTheWay: {
    code: 'QD-6556',
    exit: exitCodes.usage,
    what: 'the folder for the reproduced release already exists',
    remedies: [inTerminal('choose another --out, or remove the folder')],
  },
} as const satisfies Record<string, FaultKind>;

const kinds: ReadonlyMap<string, FaultKind> = new Map<string, FaultKind>([
  ['ENOENT', folderFaults.missing],
  ['ENOTDIR', folderFaults.missing],
  ['ENODATA', folderFaults.endsEarly],
]);
