/** Faults that commands find by themselves, without a daemon. */

import { exitCodes, type FaultKind } from '../proto/fault.ts';

export const commandFaults = {
  badUsage: {
    code: 'QD-1002',
    exit: exitCodes.usage,
    what: 'the command line is not understood',
    hint: 'quantd --help lists the commands, quantd COMMAND --help its options',
  },
  alreadyRuns: {
    code: 'QD-1003',
    exit: exitCodes.environment,
    what: 'a daemon already runs with this data directory',
    hint: 'quantd status shows what it is doing',
  },
  killed: {
    code: 'QD-1007',
    exit: exitCodes.environment,
    what: 'the daemon was killed',
    hint: 'the same command starts it again, and it continues its runs; quantd logs has its last words',
  },
  noService: {
    code: 'QD-1006',
    exit: exitCodes.environment,
    what: 'the service manager of this system refused',
    hint: 'log in as this user, not by su or sudo; where there is no systemd or launchd, start quantd up yourself',
  },
  noKernels: {
    code: 'QD-5101',
    exit: exitCodes.environment,
    what: 'the native kernels have to be compiled for this machine, and that failed',
    hint: 'try another compiler: CXX=clang++ quantd …',
  },
  noDaemon: {
    code: 'QD-1004',
    exit: exitCodes.environment,
    what: 'no daemon runs with this data directory',
    hint: 'start one: quantd up --lan',
  },
  noHome: {
    code: 'QD-1005',
    exit: exitCodes.environment,
    what: 'this user has no home directory to keep the data directory in',
    hint: 'name one: --data DIR, or QUANTD_DATA',
  },
  dataGone: {
    code: 'QD-1008',
    exit: exitCodes.environment,
    what: 'the data directory has been deleted or moved, and its daemon has ended',
    hint: 'run the same command again; unfinished outputs in --out are continued',
  },
  noReport: {
    code: 'QD-1020',
    exit: exitCodes.environment,
    what: 'the report cannot be written',
    hint: 'name a new file in a folder of yours: quantd bugreport --out FILE',
  },
} as const satisfies Record<string, FaultKind>;
