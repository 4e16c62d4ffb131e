/** Faults of running layers on one machine. */

import { exitCodes, FaultError, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies } from '../../../proto/remedy.ts';
import { sizeText } from '../../../proto/sizes.ts';

export const stageFaults = {
  notEnoughMemory: {
    code: 'QD-5301',
    areas: ['machine'],
    exit: exitCodes.environment,
    what: 'not enough memory to run one chunk through a layer',
    remedies: [
      inTerminal('offer more memory with --ram, or use shorter chunks (--ctx 256)'),
      remedies.addMachine,
    ],
  },
} as const satisfies Record<string, FaultKind>;

const MIB = 2 ** 20;

/** Its hint names a value of `--ram` that is enough. */
export function notEnoughMemory(bytes: {
  readonly positions: number;
  readonly needed: number;
  readonly limit: number;
}): FaultError {
  const { positions, needed, limit } = bytes;
  return new FaultError(stageFaults.notEnoughMemory, {
    why: `a chunk of ${positions} tokens needs ${sizeText(needed)}, but the limit is ${sizeText(limit)}`,
    hint: `add --ram ${Math.ceil(needed / MIB)}MiB (to quantd up or join, if one is running), or use a machine that has this much memory`,
  });
}
