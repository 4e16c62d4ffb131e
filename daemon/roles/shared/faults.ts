/** Faults of planning a run, making its blocks and writing its outputs. */

import { exitCodes, FaultError, type FaultKind } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import type { Fault } from '../../../proto/peer/peer-messages.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const numberFaults = {
  notFinite: {
    code: 'QD-5201',
    exit: exitCodes.input,
    what: 'the model contains a number that is not finite',
    remedies: [step('it is damaged or was saved from a diverged training run; download it again')],
  },
  scaleOverflow: {
    code: 'QD-5202',
    exit: exitCodes.input,
    what: 'a number is too large for the requested type',
    remedies: [
      inTerminal("give the tensor a wider type: --tensor-type 'PATTERN=BF16'"),
      step('choose a larger size'),
    ],
  },
} as const satisfies Record<string, FaultKind>;

export const runFaults = {
  ownMismatch: {
    code: 'QD-6006',
    areas: ['machine'],
    exit: exitCodes.environment,
    what: 'this machine computed different bytes for the same blocks',
    remedies: [
      inTerminal(
        'its memory is probably faulty: test it (memtest86+), then run the same command again on another machine',
      ),
      step('its memory is probably faulty; test it, for example with memtest86+'),
    ],
  },
  modelName: {
    code: 'QD-1201',
    exit: exitCodes.usage,
    what: 'the model name cannot be part of a file name',
    remedies: [
      inTerminal('use letters, digits, dots, dashes and underscores: --name My-Model'),
      step('rename its folder, using only letters, digits, dots, dashes and underscores'),
    ],
  },
  noFileNamed: {
    code: 'QD-2522',
    exit: exitCodes.usage,
    what: 'the argument names a repository or folder, but not a file in it',
    remedies: [inTerminal('name one: quantd inspect org/name/model.gguf'), remedies.options],
  },
  interrupted: handledFaults.interrupted,
} as const satisfies Record<string, FaultKind>;

export const outputFaults = {
  otherPlan: {
    code: 'QD-6001',
    exit: exitCodes.usage,
    what: 'the output directory contains a file from a different run',
    remedies: [
      inTerminal('add --overwrite to replace the file, or choose another --out'),
      remedies.moveFile,
      remedies.folder,
    ],
  },
  foreignFile: {
    code: 'QD-6002',
    exit: exitCodes.usage,
    what: 'a file that quantd did not create is in the way',
    remedies: [
      inTerminal('choose another --out, or add --overwrite to replace the file'),
      remedies.moveFile,
      remedies.folder,
    ],
  },
  notEnoughDisk: {
    code: 'QD-6003',
    areas: ['disk'],
    exit: exitCodes.environment,
    what: 'not enough disk space',
    remedies: [
      inTerminal(
        'free some space (quantd clean lists what earlier runs left behind), or choose an --out on another disk',
      ),
      remedies.freeSpace,
      remedies.folder,
    ],
  },
  changedSince: {
    code: 'QD-6005',
    exit: exitCodes.mismatch,
    what: 'a finished file was changed',
    remedies: [
      inTerminal('another program changed it, or the disk is failing; rebuild it with --overwrite'),
      step('delete that file'),
      remedies.retry,
    ],
  },
  keepsFailing: {
    code: 'QD-6004',
    exit: exitCodes.mismatch,
    what: 'the disk returned different data than was written',
    remedies: [
      inTerminal('the disk or memory of this machine is failing; use another --out'),
      remedies.folder,
    ],
  },
} as const satisfies Record<string, FaultKind>;

const poolFaults = {
  remote: {
    code: 'QD-8301',
    areas: ['cluster'],
    exit: exitCodes.network,
    what: 'a worker failed',
    remedies: [
      inTerminal(
        'check the machines with quantd peers, then run the same command again to continue',
      ),
      step('check the other machines'),
      remedies.retry,
    ],
  },
} as const satisfies Record<string, FaultKind>;

/**
 * Converts a fault reported by another machine into a local one. Only source faults keep their code: everything
 * else is untrusted text.
 */
export function faultOf({ code, what, ...detail }: Fault): FaultError {
  const kind = Object.values(numberFaults).find((known) => known.code === code);
  if (kind === undefined) return new FaultError(poolFaults.remote, { why: `${code} ${what}` });
  return new FaultError(kind, detail);
}
