/** Faults of outputs that other machines write. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';

export const assemblyFaults = {
  noSpace: {
    code: 'QD-6701',
    areas: ['disk', 'cluster'],
    exit: exitCodes.environment,
    what: 'no machine has room for an output',
    hint: 'free some space, or offer more disk on some machine: quantd up --disk 200GiB',
  },
  declined: {
    code: 'QD-6702',
    areas: ['cluster'],
    exit: exitCodes.environment,
    what: 'a worker failed while writing an output',
    hint: 'check its disk, then run the same command again to continue',
  },
  away: {
    code: 'QD-6703',
    areas: ['cluster'],
    exit: exitCodes.network,
    what: 'the machine that writes an output is offline',
    hint: 'start it again (quantd join) and run the same command; without it, its outputs are made again',
  },
  otherBytes: {
    code: 'QD-6704',
    exit: exitCodes.mismatch,
    what: 'an output that was collected does not match its checksums',
    hint: 'the disk or memory of that machine is failing; run the same command again to collect it again',
  },
  underWay: {
    code: 'QD-6705',
    exit: exitCodes.usage,
    what: 'another run is writing the same outputs on other machines',
    hint: 'wait until it has ended; quantd status tells what runs',
  },
  leftAway: {
    code: 'QD-6706',
    areas: ['cluster'],
    exit: exitCodes.network,
    what: 'an output that was left on another machine cannot be fetched',
    hint: 'start that machine again (quantd join) and run the same command; quantd release without --leave brings outputs here, and makes again what it does not find',
  },
  leftOther: {
    code: 'QD-6707',
    exit: exitCodes.mismatch,
    what: 'an output that was left on another machine does not match its checksums',
    hint: 'the disk or memory of that machine is failing; quantd release with --overwrite makes it again',
  },
} as const satisfies Record<string, FaultKind>;
