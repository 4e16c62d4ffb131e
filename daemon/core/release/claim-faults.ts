/** Faults of a claim that somebody has rebuilt a release. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';

export const claimFaults = {
  badClaim: {
    code: 'QD-6561',
    exit: exitCodes.mismatch,
    what: 'a rebuild attestation cannot be verified',
    remedies: [
      inTerminal(
        'remove the line, or ask its sender for the file that quantd reproduce --attest wrote',
      ),
    ],
  },
  otherClaim: {
    code: 'QD-6562',
    exit: exitCodes.mismatch,
    what: 'a line is about another release',
    remedies: [
      step(
        'it may refer to an earlier version of the release: whoever signed it can reproduce it again',
      ),
    ],
  },
  fileMissing: {
    code: 'QD-6563',
    exit: exitCodes.usage,
    what: 'the file of --add-rebuilt cannot be read',
    remedies: [
      inTerminal('name the file that a rebuilder has sent: quantd reproduce --attest writes it'),
    ],
    isAboutOptions: true,
  },
  fileTooLarge: {
    code: 'QD-6564',
    exit: exitCodes.usage,
    what: 'the file of --add-rebuilt is too large',
    remedies: [step('it should have one line for each rebuilder')],
    isAboutOptions: true,
  },
} as const satisfies Record<string, FaultKind>;
