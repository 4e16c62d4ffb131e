/** Faults of updating a release: QD-69xx. */

import { exitCodes, type FaultKind } from '../../../../proto/fault.ts';
import { handledFaults } from '../../../../proto/handled-faults.ts';
import { inTerminal, step } from '../../../../proto/remedy.ts';

export const updateFaults = {
  otherSigner: handledFaults.otherSigner,
  otherTensors: handledFaults.otherTensors,
  unknownType: {
    code: 'QD-6903',
    exit: exitCodes.usage,
    what: 'the release has no such type',
    remedies: [step('name a type as its model card does')],
  },
  nothingLeft: {
    code: 'QD-6904',
    exit: exitCodes.usage,
    what: 'the release would have no type left',
    remedies: [inTerminal('add another type with --add, or delete the repository on the hub')],
  },
  diverged: {
    code: 'QD-6905',
    exit: exitCodes.usage,
    what: 'the folder and the repository have different releases, and neither follows from the other',
    remedies: [
      inTerminal(
        'to go on from the repository, run quantd update ORG/NAME with another --out; to go on from the folder, run quantd publish FOLDER --overwrite',
      ),
    ],
  },
  published: {
    code: 'QD-6906',
    exit: exitCodes.usage,
    what: 'the repository has a release already, which this folder does not continue',
    remedies: [
      inTerminal('change it with quantd update ORG/NAME, or add --overwrite to replace it'),
    ],
  },
  otherFile: {
    code: 'QD-6907',
    exit: exitCodes.mismatch,
    what: 'a file does not have the bytes that the lockfile names, so nothing can be built on it',
    remedies: [
      inTerminal(
        'move the local file away if the hub has the right one, or add --overwrite to quantize everything again',
      ),
    ],
  },
  computingKey: {
    code: 'QD-6908',
    exit: exitCodes.usage,
    what: 'this key changes what the files compute, so their scores would be wrong',
    remedies: [inTerminal('add --overwrite to quantize and score everything again')],
  },
} as const satisfies Record<string, FaultKind>;
