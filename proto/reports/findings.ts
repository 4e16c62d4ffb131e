/** Findings of `verify` that the command line shows as notes, because they say nothing about the files. */

import { exitCodes, type FaultKind } from '../fault.ts';
import { inTerminal } from '../remedy.ts';

export const harmlessFaults = {
  // Nearly every `--best` release lacks them.
  noGram: {
    code: 'QD-6549',
    exit: exitCodes.mismatch,
    what: 'refined blocks were not recomputed, because their Gram matrices are not on this machine',
    remedies: [inTerminal('quantd reproduce computes the Gram matrices and compares every byte')],
  },
} as const satisfies Record<string, FaultKind>;
