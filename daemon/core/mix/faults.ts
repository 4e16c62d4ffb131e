/** Faults of mixes. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const mixFaults = {
  tooSmall: {
    code: 'QD-5601',
    exit: exitCodes.input,
    what: 'no mix of this model is that small',
    remedies: [
      inTerminal(
        'give a larger --size or --fits, or a shorter --fits-ctx; quantd choose SOURCE lists what each type needs',
      ),
      remedies.quickFile,
    ],
  },
  tooLarge: {
    code: 'QD-5602',
    exit: exitCodes.input,
    what: 'no mix of this model is that large',
    remedies: [inTerminal('give a smaller --size, or use --type Q8_0'), remedies.quickFile],
  },
  unmixable: {
    code: 'QD-5603',
    exit: exitCodes.input,
    what: 'cannot search for a mix',
    remedies: [
      inTerminal('use --type; quantd choose SOURCE --fits SIZE says which one fits'),
      remedies.quickFile,
    ],
  },
  imatrixMissing: {
    code: 'QD-5650',
    exit: exitCodes.usage,
    what: 'a mix whose name ends in _EST needs an importance matrix',
    remedies: [
      inTerminal(
        'make one with llama-imatrix -m SOURCE.gguf -f text.txt -o imatrix.gguf, and add --imatrix imatrix.gguf',
      ),
      remedies.quickFile,
    ],
  },
  sameName: {
    code: 'QD-5604',
    exit: exitCodes.usage,
    what: 'two mixes would have the same name',
    remedies: [step('give sizes that are further apart, or make the mixes in two directories')],
  },
} as const satisfies Record<string, FaultKind>;
