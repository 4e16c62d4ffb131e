/** Faults of scoring. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const scoreFaults = {
  unscorable: {
    code: 'QD-5311',
    exit: exitCodes.input,
    what: 'this cannot be scored',
    remedies: [
      inTerminal(
        'quantd scores GGUFs that predict text, of the families that it converts: quantd score SOURCE FILE.gguf',
      ),
    ],
  },
  otherModel: {
    code: 'QD-5312',
    exit: exitCodes.input,
    what: 'the file and SOURCE are different models',
    remedies: [inTerminal('pass the model it was made from: quantd inspect FILE shows its name')],
    isAboutOptions: true,
  },
  notFinite: {
    code: 'QD-5313',
    exit: exitCodes.input,
    what: 'the model computes numbers that are not finite',
    remedies: [
      inTerminal(
        'the file is damaged, or its types are too small for the model: quantd verify FILE',
      ),
    ],
  },
  moved: {
    code: 'QD-5314',
    exit: exitCodes.input,
    what: 'the repository got a new commit during the run',
    remedies: [
      inTerminal('run the same command again to continue with that commit'),
      remedies.retry,
    ],
  },
  lossySource: {
    code: 'QD-5315',
    exit: exitCodes.input,
    what: 'the source has fewer than 8 bits per weight, so it cannot stand for the original model',
    remedies: [step('the first argument is the checkpoint, or a GGUF in BF16, F16, F32 or Q8_0')],
  },
} as const satisfies Record<string, FaultKind>;
