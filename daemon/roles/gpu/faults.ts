/** The ways in which a card that may have miscomputed ends a run or an attempt. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal } from '../../../proto/remedy.ts';

export const gpuFaults = {
  signedBefore: {
    code: 'QD-6008',
    areas: ['machine'],
    exit: exitCodes.mismatch,
    what: 'a graphics card has miscomputed after it had worked on a release that is already signed, and perhaps uploaded',
    remedies: [
      inTerminal(
        'check the folder with quantd reproduce; if it is the same, run this command again to continue, otherwise add --overwrite',
      ),
    ],
  },
} as const satisfies Record<string, FaultKind>;

/** A result that a card may have contributed to is not the expected one. The run starts again on this machine's CPU. */
export class Unconfirmed extends Error {
  override readonly name = 'Unconfirmed';
  override readonly message = 'the result differs, but a graphics card may have taken part';
}
