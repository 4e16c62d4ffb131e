/** Faults of computing the importance matrix. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const measureFaults = {
  noStage: {
    code: 'QD-5303',
    areas: ['disk', 'cluster'],
    exit: exitCodes.environment,
    what: 'no machine has enough space for a layer of the model',
    remedies: [
      inTerminal(
        'offer more disk (quantd limits --disk 50GiB) or invite another machine: quantd invite',
      ),
      remedies.addMachine,
    ],
  },
  nothingLeft: {
    code: 'QD-5304',
    exit: exitCodes.input,
    what: 'every calibration chunk produces NaN or infinity',
    remedies: [
      step('the model diverges on this text: use a different text, or check the checkpoint'),
    ],
  },
  gguf: {
    code: 'QD-5305',
    exit: exitCodes.usage,
    what: 'an importance matrix cannot be computed from this GGUF',
    remedies: [
      inTerminal(
        'pass the original checkpoint, or a BF16, F16, F32 or Q8_0 GGUF of a supported family; or run llama-imatrix and pass its result with --imatrix FILE, which --best accepts too for an unsupported architecture',
      ),
      remedies.original,
    ],
  },
  keepsFailing: {
    code: 'QD-5306',
    exit: exitCodes.failed,
    what: 'a worker keeps sending corrupt data',
    remedies: [
      inTerminal('remove it from the cluster (quantd revoke NAME) and test its memory'),
      step('remove that machine, and test its memory'),
    ],
  },
} as const satisfies Record<string, FaultKind>;
