/** Faults of the native kernels on this machine: QD-51xx. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const kernelFaults = {
  addonBroken: {
    code: 'QD-5102',
    areas: ['machine'],
    exit: exitCodes.environment,
    what: 'the native kernels cannot be loaded',
    remedies: [
      inTerminal('remove the file: the next command rebuilds them'),
      step('delete that file, and start quantd again'),
    ],
  },
  isaUnavailable: {
    code: 'QD-5103',
    areas: ['machine'],
    exit: exitCodes.environment,
    what: 'the requested instruction set is not built, or this CPU lacks it',
    remedies: [
      inTerminal(
        'unset QUANTD_ISA, or set it to one that this CPU has: avx512, avx2, neon or scalar',
      ),
      remedies.options,
    ],
  },
  selfTestFailed: {
    code: 'QD-5104',
    areas: ['machine'],
    exit: exitCodes.environment,
    what: 'a native kernel gives wrong bytes on this machine',
    remedies: [
      inTerminal('try QUANTD_ISA=scalar; if that helps, please report the CPU and the compiler'),
      remedies.report,
    ],
  },
  weightNotFinite: {
    code: 'QD-5105',
    exit: exitCodes.input,
    what: 'a weight is infinite, not a number, or far too large',
    remedies: [step('download that file again, or report it to the author of the model')],
  },
  weightUnreadable: {
    code: 'QD-5106',
    exit: exitCodes.input,
    what: 'the weights of a layer cannot be read',
    remedies: [
      inTerminal('check that the file is complete and can be read, then run the command again'),
      step('check that the file is complete and can be read'),
      remedies.retry,
    ],
  },
} as const satisfies Record<string, FaultKind>;
