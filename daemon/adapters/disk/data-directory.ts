/**
 * Opens and locks the data directory, which holds everything a daemon stores and only its user can read.
 *
 *   DIR ──▶ openDataDirectory ──▶ its lock, and notices for the user
 *
 * The file `version` marks a directory as quantd's, and its number covers everything in it that has none of its own.
 * A directory without the mark is used only if quantd would take none of its files for its own.
 */

import { existsSync, fstatSync } from 'node:fs';
import { appendFile, lstat, readdir, readFile, stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { UPGRADE } from '../../../proto/build.ts';
import { exitCodes, FaultError, inArea } from '../../../proto/fault.ts';
import { LOG_FOLDER, logNumbers } from '../../../proto/formats/log-entry.ts';
import { RUNS_FOLDER } from '../../../proto/formats/run-record.ts';
import { SPEEDS_FILE } from '../../../proto/formats/speeds.ts';
import { UNDO_FOLDER } from '../../../proto/formats/undo-log.ts';
import { inTerminal } from '../../../proto/remedy.ts';
import { systemFaults } from '../../../proto/system-faults.ts';
import { rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { ifThere, namesIn, sizeOf } from './file-access.ts';
import { type Lock, type LockDescriptor, takeLock } from './lock-file.ts';
import { makeFolder } from './make-folder.ts';
import { diskFault, diskFaults } from './output-faults.ts';
import { findOwnFiles } from './own-files.ts';
import { isTemporaryName, replaceFile } from './whole-file.ts';
import { WORK_FOLDERS_FILE } from './work-folders.ts';

const FORMAT = 1;
/** The files that daemons write. */
const FILES = [
  ...[
    'version',
    'identity',
    'cluster',
    'peer-port',
    'lock',
    'lock-owner',
    'api.sock',
    'daemon.err',
  ],
  ...[
    'output-folder',
    'source-digests.json',
    'page',
    'page-settings',
    'imports',
    'name',
    'guests',
    'agreed',
    'limits',
    SPEEDS_FILE,
    WORK_FOLDERS_FILE,
  ],
];
/** Their folders that have a folder for each result. */
const RESULT_FOLDERS = [
  'leaves',
  'measurements',
  'placements',
  'outputs',
  'assignments',
  'uploads',
];
const OURS = new Set([
  ...FILES,
  ...RESULT_FOLDERS,
  'matrices',
  'hub',
  RUNS_FOLDER,
  LOG_FOLDER,
  UNDO_FOLDER,
]);
const RUN_FILE = /^(\d+\.(json|ndjson)|last|reserve)$/;
const SEED_BYTES = 32;
const OWN = 'choose one of your own: --data DIR, or QUANTD_DATA';

const dataFaults = inArea('disk', {
  otherUser: {
    code: 'QD-6106',
    exit: exitCodes.environment,
    what: 'the data directory belongs to another user',
    remedies: [inTerminal(OWN)],
  },
  cannotUse: {
    code: 'QD-6114',
    exit: exitCodes.environment,
    what: 'the data directory cannot be written to',
    remedies: [inTerminal(OWN)],
  },
  notOurs: {
    code: 'QD-6115',
    exit: exitCodes.usage,
    what: 'the data directory has a file that quantd did not create, under a name that it needs',
    remedies: [inTerminal('give quantd a folder of its own: --data DIR/quantd, or QUANTD_DATA')],
  },
  otherFormat: {
    code: 'QD-6107',
    exit: exitCodes.environment,
    what: 'a newer version of quantd has written the data directory',
    remedies: [
      inTerminal(
        `upgrade this one with a newer install script, or in a checkout: ${UPGRADE}; or choose another: --data DIR`,
      ),
    ],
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
    if (!(await hasFormat(path))) await demandUnused(path, names);
    const notice = await closeToOthers(path, names);
    // The mark comes before the lock, so that a second daemon does not take the lock for somebody's file.
    if (!(await sizeOf(join(path, 'version')))) await writeFormat(path);
    const lock = await lockOf(path, lockDescriptor);
    await removeTemporaryFiles(path, names);
    return { lock, notices: notice === undefined ? [] : [notice] };
  } catch (error) {
    throw dataFault(error, path);
  }
}

/** Throws what opening it would throw for its owner or its format, and changes nothing. */
export async function checkDataDirectory(path: string): Promise<void> {
  try {
    const names = await readdir(path);
    await demandOwn(path, names);
    if (!(await hasFormat(path))) await demandUnused(path, names);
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

/** @throws FaultError notOurs */
async function demandUnused(path: string, names: readonly string[]): Promise<void> {
  if (await isUnnumbered(path)) return;
  for (const name of names.filter((each) => OURS.has(each))) {
    const file = await findClash(join(path, name), name);
    // Another daemon may have started meanwhile.
    if (file !== undefined && !(await hasFormat(path)))
      throw new FaultError(dataFaults.notOurs, { file });
  }
}

/** Format 1 may lack its number. Then the machine's key or the digests of its sources identify the directory. */
async function isUnnumbered(path: string): Promise<boolean> {
  const digests = await readFile(join(path, 'source-digests.json'), 'latin1').catch(() => '');
  return (
    /^\[.*[0-9a-f]{64}/s.test(digests) || (await sizeOf(join(path, 'identity'))) === SEED_BYTES
  );
}

/** The path of a file at or below `path` that quantd would change or delete. */
async function findClash(path: string, name: string): Promise<string | undefined> {
  const found = await ifThere(stat(path));
  if (found === undefined) return undefined;
  if (FILES.includes(name)) {
    // The command may have opened a file for this daemon's errors. On a full disk, a daemon leaves empty files.
    const isHarmless = !found.isDirectory() && (found.size === 0 || (await isStandardError(path)));
    return isHarmless ? undefined : path;
  }
  for (const entry of await namesIn(path)) {
    const clash = await findClashIn(name, join(path, entry));
    if (clash !== undefined) return clash;
  }
  return undefined;
}

/** Downloads and cached results prove what they are, so their folders never clash. */
async function findClashIn(folder: string, path: string): Promise<string | undefined> {
  if (RESULT_FOLDERS.includes(folder)) {
    const [result] = (await findOwnFiles(path)).own;
    return result && join(path, result);
  }
  const isRecord = folder === RUNS_FOLDER && RUN_FILE.test(basename(path));
  const isLog = folder === LOG_FOLDER && logNumbers([basename(path)]).length > 0;
  return (isRecord || isLog) && (await sizeOf(path)) !== 0 ? path : undefined;
}

async function isStandardError(path: string): Promise<boolean> {
  return system.isSameFile(await lstat(path, { bigint: true }), fstatSync(2, { bigint: true }));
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
  return OURS.has(name) || isTemporaryName(name) || name === 'lost+found';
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
  const records = (await namesIn(join(path, RUNS_FOLDER))).map((name) => join(RUNS_FOLDER, name));
  const temporary = [...names, ...records].filter((name) => isTemporaryName(basename(name)));
  await Promise.allSettled(temporary.map((name) => rm(join(path, name))));
}

async function writeFormat(path: string): Promise<void> {
  const file = join(path, 'version');
  await replaceFile(file, `${FORMAT}\n`, { mode: 0o600 }).catch(async (error: unknown) => {
    // A full disk must still be usable for cleaning. The mark then stays empty until the next daemon starts.
    if (diskFault(error, file).kind === diskFaults.diskFull)
      return appendFile(file, '', { mode: 0o600 }).catch(() => undefined);
    // Another daemon has marked the directory, and has deleted this one's temporary file.
    if (!existsSync(file)) throw error;
  });
}

/** False if the directory has no mark. @throws FaultError for a format other than ours */
async function hasFormat(path: string): Promise<boolean> {
  const text = await ifThere(readFile(join(path, 'version'), 'latin1'));
  if (text === undefined) return false;
  if (text === '' || text.trim() === String(FORMAT)) return true;
  if (!/^\d{1,3}$/.test(text.trim()))
    throw new FaultError(dataFaults.notOurs, { file: join(path, 'version') });
  const why = `it has format ${JSON.stringify(text.trim().slice(0, 20))}, this version supports ${FORMAT}`;
  throw new FaultError(dataFaults.otherFormat, { file: path, why });
}
