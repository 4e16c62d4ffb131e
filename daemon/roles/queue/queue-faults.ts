/** Faults of runs as such, whatever they make. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';

export const queueFaults = {
  noSuchRun: handledFaults.noSuchRun,
  keepsCrashing: {
    code: 'QD-7102',
    areas: ['machine'],
    exit: exitCodes.failed,
    what: 'the daemon was killed again and again during this run',
    hint: 'the memory may be too small for it: try the same command with --ram 512MiB --threads 1',
  },
  paused: {
    code: 'QD-7103',
    exit: exitCodes.interrupted,
    what: 'the run is paused; what is finished is kept',
    hint: 'the next daemon continues it, and so does the same command',
  },
  otherVersion: {
    code: 'QD-7104',
    exit: exitCodes.usage,
    what: 'this version does not understand a run that an earlier one began',
    hint: 'type the command again',
  },
} as const satisfies Record<string, FaultKind>;
