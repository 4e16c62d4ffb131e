/** Faults of the outputs that a request wants. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const planFaults = {
  duplicateType: {
    code: 'QD-1101',
    exit: exitCodes.usage,
    what: 'two outputs would have the same name',
    remedies: [
      inTerminal(
        'name each type once in --type, or give the outputs of a recipe names of their own',
      ),
      remedies.options,
    ],
  },
  notPlain: {
    code: 'QD-1102',
    exit: exitCodes.usage,
    what: 'quantd convert cannot write quantized types',
    remedies: [
      inTerminal('convert to BF16, F16 or F32, or use: quantd quantize SOURCE --type …'),
      remedies.options,
    ],
  },
  nothingSplit: {
    code: 'QD-1103',
    exit: exitCodes.usage,
    what: '--keep-split needs a split GGUF as SOURCE, not a checkpoint',
    remedies: [inTerminal('remove --keep-split'), remedies.options],
    isAboutOptions: true,
  },
  badKeyOverride: {
    code: 'QD-4341',
    exit: exitCodes.usage,
    what: 'a metadata override cannot be used',
    remedies: [
      inTerminal('write for example --override-kv general.license=str:apache-2.0'),
      remedies.options,
    ],
  },
  structuralKey: {
    code: 'QD-4342',
    exit: exitCodes.usage,
    what: 'a metadata override would contradict the tensors of the file',
    remedies: [step('this key is derived from the model and cannot be set')],
  },
  impossibleValue: {
    code: 'QD-4343',
    exit: exitCodes.usage,
    what: 'the value of a metadata key does not fit the model',
    remedies: [
      inTerminal(
        "it is probably meant for another model; quantd inspect SOURCE shows this one's keys",
      ),
      remedies.options,
    ],
  },
  ignoredKey: {
    code: 'QD-4344',
    exit: exitCodes.usage,
    what: 'llama.cpp would not read this metadata key',
    remedies: [inTerminal('quantd inspect SOURCE shows the keys of the model'), remedies.options],
  },
} as const satisfies Record<string, FaultKind>;
