/** Faults of the disk that concern an output. Read next: proto/system-faults.ts. */

import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { exitCodes, FaultError, inArea } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';
import { codeOf, systemFault, systemFaults, systemMessage } from '../../../proto/system-faults.ts';

export const diskFaults = inArea('disk', {
  cannotWrite: {
    code: 'QD-6101',
    exit: exitCodes.environment,
    what: 'an output cannot be written',
    remedies: [
      inTerminal('check that --out can be written to; the same command continues the run'),
      remedies.folder,
    ],
  },
  diskFull: systemFaults.diskFull,
  locked: handledFaults.locked,
  takenOver: {
    code: 'QD-6105',
    exit: exitCodes.environment,
    what: 'another process is writing to this directory',
    remedies: [
      inTerminal('wait for it to finish, then run the same command again'),
      step('wait a while'),
      remedies.retry,
    ],
  },
  inTheWay: {
    code: 'QD-6116',
    exit: exitCodes.usage,
    what: 'another program has written a file under the name of an output',
    remedies: [
      inTerminal('move that file away; the same command continues the run'),
      remedies.moveFile,
      remedies.retry,
    ],
  },
  deleted: {
    code: 'QD-6117',
    exit: exitCodes.environment,
    what: 'the unfinished output or its folder was deleted or moved during the run',
    remedies: [
      inTerminal('run the same command again: it writes the file anew'),
      remedies.retry,
      remedies.folder,
    ],
  },
  endsEarly: {
    code: 'QD-6104',
    exit: exitCodes.mismatch,
    what: 'an output file was truncated',
    remedies: [
      inTerminal('another program changed it: rebuild it with --overwrite'),
      step('delete that file'),
      remedies.retry,
    ],
  },
});

/** As `diskFault`, for a file in an output folder, whose disk `quantd clean` may not free. */
export function outputFault(error: unknown, file: string, folder: string): FaultError {
  const fault = diskFault(error, file);
  if (error instanceof FaultError) return fault;
  if (fault.kind === systemFaults.gone && codeOf(error) === 'ENOENT' && !existsSync(folder))
    return new FaultError(diskFaults.deleted, { file: folder }, { cause: error });
  if (fault.kind !== diskFaults.diskFull) return fault;
  const detail = {
    ...fault.detail,
    file: resolve(folder, file),
    hint: fault.detail.hint ?? 'free some space on that drive, then run the same command again',
    remedies: [remedies.freeSpace, remedies.retry],
  };
  return new FaultError(fault.kind, detail, { cause: error });
}

/** Turns the error of a system call on `file` into a fault; faults pass unchanged. */
export function diskFault(error: unknown, file: string): FaultError {
  if (error instanceof FaultError) return error;
  const known = systemFault(error, { file });
  return (
    known ??
    new FaultError(diskFaults.cannotWrite, { file, why: systemMessage(error) }, { cause: error })
  );
}
