/** Faults of runs in general, whatever they produce. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { remedies, step } from '../../../proto/remedy.ts';

export const queueFaults = {
  noSuchRun: handledFaults.noSuchRun,
  keepsCrashing: {
    code: 'QD-7102',
    areas: ['machine'],
    exit: exitCodes.failed,
    what: 'the daemon was killed repeatedly during this run',
    hint: 'it may have run out of memory: try the same command with --ram 512MiB --threads 1',
    remedies: [step('it may have run out of memory; close other programs'), remedies.retry],
  },
  paused: {
    code: 'QD-7103',
    exit: exitCodes.interrupted,
    what: 'the run is paused; finished work is kept',
    hint: 'run the same command to resume it; it also resumes when the daemon next starts',
    remedies: [remedies.retry],
  },
  otherVersion: {
    code: 'QD-7104',
    exit: exitCodes.usage,
    what: 'this version cannot resume a run that an earlier version started',
    hint: 'run the command again',
    remedies: [step('start the run again')],
  },
} as const satisfies Record<string, FaultKind>;
