/** Faults of a claim that somebody has rebuilt a release. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';

export const claimFaults = {
  badClaim: {
    code: 'QD-6561',
    exit: exitCodes.mismatch,
    what: 'a rebuild attestation cannot be verified',
    hint: 'remove the line, or ask its sender for the file that quantd reproduce --attest wrote',
  },
  otherClaim: {
    code: 'QD-6562',
    exit: exitCodes.mismatch,
    what: 'a line is about another release',
    hint: 'it may refer to an earlier version of the release: whoever signed it can reproduce it again',
  },
  fileMissing: {
    code: 'QD-6563',
    exit: exitCodes.usage,
    what: 'the file of --add-rebuilt cannot be read',
    hint: 'name the file that a rebuilder has sent: quantd reproduce --attest writes it',
  },
  fileTooLarge: {
    code: 'QD-6564',
    exit: exitCodes.usage,
    what: 'the file of --add-rebuilt is too large',
    hint: 'it should have one line for each rebuilder',
  },
} as const satisfies Record<string, FaultKind>;
