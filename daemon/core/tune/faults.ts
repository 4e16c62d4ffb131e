/** Faults of tuning. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal } from '../../../proto/remedy.ts';

export const tuneFaults = {
  otherFamily: {
    code: 'QD-5321',
    exit: exitCodes.input,
    what: 'quantd cannot tune models of this family',
    remedies: [
      inTerminal(
        'docs/models.md lists those that it can; for others, the best file comes from quantd quantize --best',
      ),
    ],
  },
  textTooShort: {
    code: 'QD-5322',
    exit: exitCodes.input,
    what: 'the calibration text is too short for tuning',
    remedies: [
      inTerminal(
        'give more text, choose a smaller --ctx, or omit --calibration to use the built-in text',
      ),
    ],
  },
  ownInput: {
    code: 'QD-5323',
    exit: exitCodes.usage,
    what: 'the output would overwrite an input',
    remedies: [inTerminal('choose another --out: quantd tune never changes its inputs')],
  },
  swapped: {
    code: 'QD-5324',
    exit: exitCodes.usage,
    what: 'SOURCE has lower precision than the file to tune, so the arguments seem to be swapped',
    remedies: [
      inTerminal('the original model comes first: quantd tune SOURCE FILE.gguf --out tuned.gguf'),
    ],
    isAboutOptions: true,
  },
} as const satisfies Record<string, FaultKind>;
