/** Faults of runs in general, whatever they produce. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const queueFaults = {
  noSuchRun: handledFaults.noSuchRun,
  keepsCrashing: {
    code: 'QD-7102',
    areas: ['machine'],
    exit: exitCodes.failed,
    what: 'the daemon was killed repeatedly during this run',
    remedies: [
      inTerminal(
        'it may have run out of memory: try the same command with --ram 512MiB --threads 1',
      ),
      step('it may have run out of memory; close other programs'),
      remedies.retry,
    ],
  },
  paused: {
    code: 'QD-7103',
    exit: exitCodes.interrupted,
    what: 'the run is paused; finished work is kept',
    remedies: [
      inTerminal('run the same command to resume it; it also resumes when the daemon next starts'),
      remedies.retry,
    ],
  },
  otherVersion: {
    code: 'QD-7104',
    exit: exitCodes.usage,
    what: 'this version cannot resume a run that an earlier version started',
    remedies: [inTerminal('run the command again'), step('start the run again')],
  },
} as const satisfies Record<string, FaultKind>;
