/** Faults of tokenizing text and of chat templates: QD-843x. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';

export const textFaults = {
  longRun: {
    code: 'QD-8431',
    exit: exitCodes.input,
    what: 'a calibration text has a stretch without breaks that is too long to tokenize',
    remedies: [step('remove it: such a stretch is data, not text')],
  },
  badTemplate: handledFaults.badTemplate,
  refusedMessages: handledFaults.refusedMessages,
  templateTooSlow: {
    code: 'QD-8434',
    exit: exitCodes.input,
    what: 'the chat template of the model takes too long',
    remedies: handledFaults.badTemplate.remedies,
  },
  renderedTooLong: {
    code: 'QD-8435',
    exit: exitCodes.input,
    what: 'the chat template of the model produces too much text for one conversation',
    remedies: [inTerminal('use shorter conversations'), ...handledFaults.badTemplate.remedies],
  },
} as const satisfies Record<string, FaultKind>;
