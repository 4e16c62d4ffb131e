/**
 * Turns operating system errors into faults with a plain message and a hint.
 *
 *   error of a system call ──▶ systemFault ──▶ FaultError; undefined for errors that only a bug can cause
 *
 * Callers that know more about the context give a better hint.
 */

import { exitCodes, type FaultDetail, FaultError, type FaultKind, inArea } from './fault.ts';
import { inTerminal, remedies, step } from './remedy.ts';

export const systemFaults = inArea('disk', {
  diskFull: {
    code: 'QD-6102',
    exit: exitCodes.environment,
    what: 'the disk is full',
    remedies: [
      inTerminal(
        'free some space (quantd clean frees what earlier runs have left), then run the same command again: it continues',
      ),
      remedies.freeSpace,
      remedies.clean,
      remedies.retry,
    ],
  },
  tooManyFiles: {
    code: 'QD-6108',
    areas: ['machine', 'disk'],
    exit: exitCodes.environment,
    what: 'too many open files',
    remedies: [
      inTerminal(
        'raise the limit where quantd is started: ulimit -n 4096; the same command continues',
      ),
      step('close other programs'),
      remedies.retry,
    ],
  },
  readOnly: {
    code: 'QD-6109',
    exit: exitCodes.environment,
    what: 'the disk is read-only',
    remedies: [
      inTerminal('choose a directory on another disk, or mount this one for writing'),
      remedies.folder,
    ],
  },
  notAllowed: {
    code: 'QD-6110',
    exit: exitCodes.environment,
    what: 'permission denied',
    remedies: [
      inTerminal(
        'choose a directory of your own, or ask its owner; on Windows, also close programs that have the file open; on macOS, give your terminal, or node for a service, Full Disk Access',
      ),
      remedies.folder,
    ],
  },
  fileTooLarge: {
    code: 'QD-6111',
    exit: exitCodes.environment,
    what: 'the file is too large for this file system',
    remedies: [
      inTerminal(
        'FAT32 limits files to 4 GiB: split the outputs with --split-max-size 3G, or choose another disk',
      ),
      remedies.folder,
    ],
  },
  gone: {
    code: 'QD-6112',
    exit: exitCodes.environment,
    what: 'a file or folder that quantd was using no longer exists',
    remedies: [
      inTerminal('it was deleted, or its disk was unmounted; run the same command again'),
      step('it was deleted, or its drive was unplugged; put it back'),
      remedies.retry,
    ],
  },
  failing: {
    code: 'QD-6113',
    exit: exitCodes.environment,
    what: 'the disk reported an I/O error',
    remedies: [
      inTerminal('check the system log (dmesg on Linux), and choose a directory on another disk'),
      remedies.folder,
    ],
  },
});

const kinds: Readonly<Record<string, FaultKind>> = {
  ENOSPC: systemFaults.diskFull,
  EDQUOT: systemFaults.diskFull,
  EMFILE: systemFaults.tooManyFiles,
  ENFILE: systemFaults.tooManyFiles,
  EROFS: systemFaults.readOnly,
  EACCES: systemFaults.notAllowed,
  EPERM: systemFaults.notAllowed,
  EFBIG: systemFaults.fileTooLarge,
  ENOENT: systemFaults.gone,
  ESTALE: systemFaults.gone,
  EIO: systemFaults.failing,
};

// A FUSE server has died, or a network drive or USB disk has gone away. Sockets have some of these codes too.
const DISCONNECTED = new Set(['ENOTCONN', 'ECONNABORTED', 'EHOSTDOWN', 'ENODEV']);
const DISCONNECTED_HINT =
  'the drive is gone: mount it again, then run the same command: it continues';
const QUOTA_HINT =
  'your quota on that disk is used up: delete files (quantd clean frees what earlier runs have left) or have it raised; the same command continues';

/** Node has no names for these errors. The numbers are those of Linux and of macOS. */
const UNNAMED = [
  { code: 'EDQUOT', words: 'disk quota exceeded', numbers: [122, 69] },
  { code: 'ESTALE', words: 'stale file handle', numbers: [116, 70] },
];

function findUnnamed(error: Error) {
  const number = /^Unknown system error -(\d+)/.exec(error.message)?.[1];
  return UNNAMED.find(({ numbers }) => numbers.includes(Number(number)));
}

/** Whether a call on a file has failed because its drive is gone. Node words a socket's error differently. */
function isDisconnected(error: unknown): boolean {
  const code = codeOf(error);
  return DISCONNECTED.has(code) && error instanceof Error && error.message.startsWith(`${code}: `);
}

/** The system's own message: `no space left on device (ENOSPC)`. */
export function systemMessage(error: unknown): string {
  const code = codeOf(error) || 'unknown';
  const words =
    error instanceof Error
      ? (findUnnamed(error)?.words ?? /^E[A-Z0-9]+: ([^,]+)/.exec(error.message)?.[1])
      : undefined;
  return words === undefined ? code : `${words} (${code})`;
}

/** @param detail of the fault; its file replaces the path that the system names */
export function systemFault(error: unknown, detail: FaultDetail = {}): FaultError | undefined {
  if (isDisconnected(error))
    return faultOf(systemFaults.gone, error, { hint: DISCONNECTED_HINT, ...detail });
  const kind = kinds[codeOf(error)];
  if (kind === undefined) return undefined;
  return faultOf(
    kind,
    error,
    codeOf(error) === 'EDQUOT' ? { hint: QUOTA_HINT, ...detail } : detail,
  );
}

function faultOf(kind: FaultKind, error: unknown, detail: FaultDetail): FaultError {
  const path = error instanceof Error && 'path' in error ? error.path : undefined;
  const where = typeof path === 'string' ? { file: path } : {};
  const why = systemMessage(error);
  return new FaultError(kind, { ...where, why, ...detail }, { cause: error });
}

/** The system's code of an error, such as ENOENT; '' if it has none. */
export function codeOf(error: unknown): string {
  if (!(error instanceof Error && 'code' in error)) return '';
  return findUnnamed(error)?.code ?? String(error.code);
}
