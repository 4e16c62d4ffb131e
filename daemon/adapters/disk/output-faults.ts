/** Faults of the disk that concern an output. Read next: proto/system-faults.ts. */

import { exitCodes, FaultError, inArea } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { systemFault, systemFaults, systemMessage } from '../../../proto/system-faults.ts';

export const diskFaults = inArea('disk', {
  cannotWrite: {
    code: 'QD-6101',
    exit: exitCodes.environment,
    what: 'an output cannot be written',
    hint: 'check that --out can be written to; the same command continues the run',
  },
  diskFull: systemFaults.diskFull,
  locked: handledFaults.locked,
  takenOver: {
    code: 'QD-6105',
    exit: exitCodes.environment,
    what: 'another process is writing to this directory',
    hint: 'wait for it to finish, then run the same command again',
  },
  inTheWay: {
    code: 'QD-6116',
    exit: exitCodes.usage,
    what: 'another program has written a file under the name of an output',
    hint: 'move that file away; the same command continues the run',
  },
  endsEarly: {
    code: 'QD-6104',
    exit: exitCodes.mismatch,
    what: 'an output file was truncated',
    hint: 'another program changed it: rebuild it with --overwrite',
  },
});

/** Turns the error of a system call on `file` into a fault; faults pass unchanged. */
export function diskFault(error: unknown, file: string): FaultError {
  if (error instanceof FaultError) return error;
  const known = systemFault(error, { file });
  return (
    known ??
    new FaultError(diskFaults.cannotWrite, { file, why: systemMessage(error) }, { cause: error })
  );
}
