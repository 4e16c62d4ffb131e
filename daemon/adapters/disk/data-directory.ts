/**
 * Opens and locks the data directory, which holds everything a daemon stores and only its user can read.
 *
 *   DIR ──▶ openDataDirectory ──▶ its lock, and notices for the user
 *
 * One format number covers everything in it: measurements, placements, leaves, digests of sources, the
 * identity, the port (the cluster file and journals have their own). 0.1.0 wrote no number; its data has format
 * 1.
 */

import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { UPGRADE } from '../../../proto/build.ts';
import { exitCodes, FaultError, inArea } from '../../../proto/fault.ts';
import { systemFaults } from '../../../proto/system-faults.ts';
import { rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { ifThere } from './file-access.ts';
import { type Lock, type LockDescriptor, takeLock } from './lock-file.ts';
import { makeFolder } from './make-folder.ts';
import { diskFault, diskFaults } from './output-faults.ts';
import { isTemporaryName, replaceFile } from './whole-file.ts';

const FORMAT = 1;
/** The names that daemons use; they also leave temporary files. */
const OURS = new Set([
  ...['version', 'identity', 'cluster', 'peer-port', 'lock', 'log', 'api.sock'],
  'lock-owner',
  'output-folder',
  ...['source-digests.json', 'leaves', 'measurements', 'matrices', 'placements', 'outputs', 'hub'],
  ...['runs', 'daemon.err', 'page', 'name', 'guests', 'agreed', 'assignments', 'uploads'],
]);
// Also those of earlier versions.
const TEMPORARY = /^weights-|\.tmp$/;
const OWN = 'choose one of your own: --data DIR, or QUANTD_DATA';

const dataFaults = inArea('disk', {
  otherUser: {
    code: 'QD-6106',
    exit: exitCodes.environment,
    what: 'the data directory belongs to another user',
    hint: OWN,
  },
  cannotUse: {
    code: 'QD-6114',
    exit: exitCodes.environment,
    what: 'the data directory cannot be written to',
    hint: OWN,
  },
  otherFormat: {
    code: 'QD-6107',
    exit: exitCodes.environment,
    what: 'a newer version of quantd has written the data directory',
    hint: `upgrade this one with a newer install script, or in a checkout: ${UPGRADE}; or choose another: --data DIR`,
  },
});

interface DataDirectory {
  readonly lock: Lock;
  /** Notices for the user who has started the daemon. */
  readonly notices: readonly string[];
}

/** Makes the directory if needed. Throws a FaultError if another daemon or another user has it. */
export async function openDataDirectory(
  path: string,
  lockDescriptor: LockDescriptor,
): Promise<DataDirectory> {
  try {
    await makeFolder(path, 0o700);
    const names = await readdir(path);
    await demandOwn(path, names);
    const notice = await closeToOthers(path, names);
    const lock = await lockOf(path, lockDescriptor);
    await checkFormat(path).catch(async (error: unknown) => {
      await lock.release();
      throw error;
    });
    await removeTemporaryFiles(path, names);
    return { lock, notices: notice === undefined ? [] : [notice] };
  } catch (error) {
    throw dataFault(error, path);
  }
}

/** Throws what opening it would throw for its owner or its format, and changes nothing. */
export async function checkDataDirectory(path: string): Promise<void> {
  try {
    await demandOwn(path, await readdir(path));
    await hasFormat(path);
  } catch (error) {
    throw dataFault(error, path);
  }
}

/** As diskFault, for users who may not have chosen the directory: they can always name another. */
function dataFault(error: unknown, path: string): FaultError {
  const fault = diskFault(error, path);
  const { kind, detail } = fault;
  if (kind === systemFaults.notAllowed) {
    const why = 'permission denied';
    return new FaultError(dataFaults.otherUser, { file: path, why }, { cause: error });
  }
  if (kind !== systemFaults.readOnly && kind !== diskFaults.cannotWrite) return fault;
  return new FaultError(dataFaults.cannotUse, { ...detail, file: path }, { cause: error });
}

/** If another user's daemon has files in it and we have none, the directory is not ours. */
async function demandOwn(path: string, names: readonly string[]): Promise<void> {
  const self = process.getuid?.();
  const found = await Promise.all(
    names
      .filter((name) => OURS.has(name))
      .map((name) => stat(join(path, name)).catch(() => undefined)),
  );
  const owners = found.flatMap((file) => (file === undefined ? [] : [file.uid]));
  const [other] = owners;
  if (self === undefined || other === undefined || owners.includes(self)) return;
  const why = `its files belong to user ${other}, but this is user ${self}`;
  throw new FaultError(dataFaults.otherUser, { file: path, why });
}

/** Returns a notice if that is impossible. */
async function closeToOthers(path: string, names: readonly string[]): Promise<string | undefined> {
  // A directory with other files too is more than a data directory, and keeps its permissions.
  const isOpen = names.every(isOurs)
    ? !(await system.restrictToOwner(path))
    : await system.isOpenToOthers(path);
  // Permissions that cannot be read are worth one notice.
  if (!(isOpen ?? !names.includes('version'))) return undefined;
  const access = isOpen ? 'can read' : 'may be able to read';
  return `other users of this machine ${access} ${path}, which holds its key: ${system.shell.restrictToOwner(path)}; if the file system has no permissions, choose another --data`;
}

/** The root of a mounted disk counts as empty. */
function isOurs(name: string): boolean {
  return OURS.has(name) || TEMPORARY.test(name) || name === 'lost+found';
}

async function lockOf(path: string, lockDescriptor: LockDescriptor): Promise<Lock> {
  try {
    return await takeLock(join(path, 'lock'), lockDescriptor);
  } catch (error) {
    if (!(error instanceof FaultError) || error.kind.code !== diskFaults.locked.code) throw error;
    const hint = `each daemon needs one of its own: --data DIR, or QUANTD_DATA`;
    throw new FaultError(diskFaults.locked, { ...error.detail, hint }, { cause: error });
  }
}

/** A killed daemon leaves them, and some contain keys. Needs the lock; a failure is left to the next daemon. */
async function removeTemporaryFiles(path: string, names: readonly string[]): Promise<void> {
  await Promise.allSettled(names.filter(isTemporaryName).map((name) => rm(join(path, name))));
}

async function checkFormat(path: string): Promise<void> {
  if (await hasFormat(path)) return;
  const file = join(path, 'version');
  await replaceFile(file, `${FORMAT}\n`, { mode: 0o600 }).catch((error: unknown) => {
    // A full disk must still be usable for cleaning; the next daemon writes the number.
    if (diskFault(error, file).kind !== diskFaults.diskFull) throw error;
  });
}

/** False if no number is written yet. @throws FaultError for a format other than ours */
async function hasFormat(path: string): Promise<boolean> {
  const text = await ifThere(readFile(join(path, 'version'), 'latin1'));
  if (text === undefined) return false;
  if (text.trim() === String(FORMAT)) return true;
  const why = `it has format ${JSON.stringify(text.trim().slice(0, 20))}, this version supports ${FORMAT}`;
  throw new FaultError(dataFaults.otherFormat, { file: path, why });
}
