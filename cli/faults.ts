/** Faults that commands find by themselves, without a daemon. */

import { exitCodes, type FaultKind } from '../proto/fault.ts';
import { handledFaults } from '../proto/handled-faults.ts';
import { inTerminal, remedies, step } from '../proto/remedy.ts';

export const commandFaults = {
  badUsage: handledFaults.badUsage,
  alreadyRuns: {
    code: 'QD-1003',
    exit: exitCodes.environment,
    what: 'a daemon is already running with this data directory',
    remedies: [inTerminal('run quantd status to see what it is doing')],
  },
  killed: {
    code: 'QD-1007',
    exit: exitCodes.environment,
    what: 'the daemon was killed',
    remedies: [
      inTerminal(
        'run the same command to restart it and resume its runs; see quantd logs for the cause',
      ),
      remedies.retry,
    ],
  },
  noService: {
    code: 'QD-1006',
    exit: exitCodes.environment,
    what: 'the system service manager refused the request',
    remedies: [
      step(
        'log in as this user, not through su or sudo; without systemd or launchd, start quantd up yourself',
      ),
    ],
  },
  otherService: {
    code: 'QD-1010',
    exit: exitCodes.environment,
    what: 'a service of this name exists, and quantd service did not install it',
    remedies: [inTerminal('remove or rename it yourself, and run the command again')],
  },
  noKernels: {
    code: 'QD-5101',
    exit: exitCodes.environment,
    what: 'failed to compile the native kernels for this machine',
    remedies: [inTerminal('try another compiler: CXX=clang++ quantd …')],
  },
  noDaemon: {
    code: 'QD-1004',
    exit: exitCodes.environment,
    what: 'no daemon is running with this data directory',
    remedies: [inTerminal('start one: quantd up --lan')],
  },
  noHome: {
    code: 'QD-1005',
    exit: exitCodes.environment,
    what: 'this user has no home directory to keep the data directory in',
    remedies: [inTerminal('specify one: --data DIR, or QUANTD_DATA')],
  },
  dataGone: {
    code: 'QD-1008',
    exit: exitCodes.environment,
    what: 'the data directory has been deleted or moved, and its daemon has stopped',
    remedies: [
      inTerminal('run the same command again; unfinished outputs in --out are resumed'),
      remedies.retry,
    ],
  },
  badOptions: {
    code: 'QD-1009',
    exit: exitCodes.usage,
    what: 'invalid library options',
    remedies: [step('see docs/library.md for the options')],
  },
  noReport: {
    code: 'QD-1020',
    exit: exitCodes.environment,
    what: 'the report cannot be written',
    remedies: [inTerminal('choose a new file in a writable folder: quantd bugreport --out FILE')],
  },
} as const satisfies Record<string, FaultKind>;
