/** Faults of an adapter and its base model. */

import { exitCodes, FaultError, type FaultKind } from '../../../proto/fault.ts';
import type { UnusableTensor } from '../checkpoint/checkpoint.ts';
import { checkpointFaults } from '../checkpoint/faults.ts';

const exit = exitCodes.input;

export const loraFaults = {
  unsupported: checkpointFaults.adapter,
  base: {
    code: 'QD-2234',
    exit,
    what: 'the base model of the adapter cannot be used',
    hint: 'name the unquantized checkpoint that it was trained on: --base ORG/NAME, or --base DIR',
  },
  mismatch: {
    code: 'QD-2235',
    exit,
    what: 'the adapter does not fit its base model',
    hint: 'name the model that it was trained on: --base ORG/NAME, or --base DIR',
  },
  notApplied: {
    code: 'QD-2236',
    exit,
    what: 'the adapter changes a tensor that no output would contain',
    hint: 'check that the base model is the one that it was trained on',
  },
} as const satisfies Record<string, FaultKind>;

type Named = Pick<UnusableTensor, 'file' | 'name'>;

export function unsupported({ file, name }: Named, why: string): FaultError {
  return new FaultError(loraFaults.unsupported, { file, tensor: name, why });
}

export function mismatch({ file, name }: Named, why: string): FaultError {
  return new FaultError(loraFaults.mismatch, { file, tensor: name, why });
}
