/** Faults of outputs that other machines write. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const assemblyFaults = {
  noSpace: {
    code: 'QD-6701',
    areas: ['disk', 'cluster'],
    exit: exitCodes.environment,
    what: 'no machine has enough space for an output',
    remedies: [
      inTerminal('free some space, or offer more disk on any machine: quantd limits --disk 200GiB'),
      remedies.freeSpace,
      remedies.clean,
      remedies.retry,
    ],
  },
  declined: {
    code: 'QD-6702',
    areas: ['cluster'],
    exit: exitCodes.environment,
    what: 'a worker failed while writing an output',
    remedies: [
      inTerminal('check its disk, then run the same command again to continue'),
      step('check the other machines'),
      remedies.retry,
    ],
  },
  away: {
    code: 'QD-6703',
    areas: ['cluster'],
    exit: exitCodes.network,
    what: 'the machine that writes an output is offline',
    remedies: [
      inTerminal(
        'restart it (quantd join) and run the same command; otherwise its outputs are rebuilt',
      ),
      step('check the other machines'),
      remedies.retry,
    ],
  },
  otherBytes: {
    code: 'QD-6704',
    exit: exitCodes.mismatch,
    what: 'a collected output does not match its checksums',
    remedies: [
      inTerminal(
        'the disk or memory of that machine is failing; run the same command again to collect it again',
      ),
      step('check the other machines'),
      remedies.retry,
    ],
  },
  underWay: {
    code: 'QD-6705',
    exit: exitCodes.usage,
    what: 'another run is writing the same outputs on other machines',
    remedies: [
      inTerminal('wait for it to finish; quantd status shows what is running'),
      step('wait a while'),
      remedies.retry,
    ],
  },
  remoteOutputOffline: {
    code: 'QD-6706',
    areas: ['cluster'],
    exit: exitCodes.network,
    what: 'an output that was left on another machine cannot be fetched',
    remedies: [
      inTerminal(
        'restart that machine (quantd join) and run the same command; quantd release without --leave fetches the outputs and rebuilds any that are missing',
      ),
      step('start quantd on that machine again'),
      remedies.retry,
    ],
  },
  leftOther: {
    code: 'QD-6707',
    exit: exitCodes.mismatch,
    what: 'an output that was left on another machine does not match its checksums',
    remedies: [
      inTerminal(
        'the disk or memory of that machine is failing; rebuild the output with quantd release --overwrite',
      ),
      step('test the disk and the memory of that machine'),
    ],
  },
} as const satisfies Record<string, FaultKind>;
