/** Faults of recipes: an unknown name, a bad pattern, or a type that cannot be made. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const recipeFaults = {
  unknownFtype: {
    code: 'QD-4101',
    exit: exitCodes.usage,
    what: 'unknown type',
    remedies: [step('use one of the names listed above, or its number')],
  },
  unknownBlockType: {
    code: 'QD-4102',
    exit: exitCodes.usage,
    what: 'no block type has this name',
    remedies: [step('use one of the names listed above')],
  },
  badTensorTypeOption: {
    code: 'QD-4103',
    exit: exitCodes.usage,
    what: 'a tensor type is not of the form PATTERN=TYPE',
    remedies: [inTerminal('write for example --tensor-type "ffn_down=q8_0"'), remedies.options],
  },
  badPattern: {
    code: 'QD-4104',
    exit: exitCodes.usage,
    what: 'a tensor pattern is not a supported regular expression',
    remedies: [
      step('write an ECMAScript pattern of plain characters, such as "blk\\.[0-3]\\.ffn_down"'),
    ],
  },
  rowDoesNotFit: {
    code: 'QD-4105',
    exit: exitCodes.input,
    what: 'the rows of a tensor do not divide into whole blocks of its type',
    remedies: [
      inTerminal('give this tensor another type with --tensor-type, or choose another ftype'),
      remedies.quickFile,
    ],
  },
  layerUnknown: {
    code: 'QD-4106',
    exit: exitCodes.input,
    what: 'the name of a feed-forward tensor does not name a layer of the model',
    remedies: [
      inTerminal('give this tensor a type of its own with --tensor-type'),
      remedies.options,
    ],
  },
  importanceMissing: {
    code: 'QD-4107',
    exit: exitCodes.usage,
    what: 'a type needs an importance matrix, and there is none',
    remedies: [
      inTerminal(
        'add --calibration default, which computes one first; or give one that covers these tensors: --imatrix FILE',
      ),
      remedies.quickFile,
    ],
  },
  noExperts: {
    code: 'QD-4109',
    exit: exitCodes.usage,
    what: 'this mix lowers only experts, and the model has none',
    remedies: [step('use the type without _MOE')],
  },
  noGguf: {
    code: 'QD-4110',
    exit: exitCodes.input,
    what: 'a checkpoint has no recipe',
    remedies: [step('name a GGUF: FILE.gguf or org/name/file.gguf')],
  },
  otherModel: {
    code: 'QD-4111',
    exit: exitCodes.input,
    what: 'the file of --like is of a different model',
    remedies: [step('name a GGUF of this model, or of the base model that it was tuned from')],
    isAboutOptions: true,
  },
  layoutAndRecipe: {
    code: 'QD-4112',
    exit: exitCodes.usage,
    what: '--like cannot be used with --recipe',
    remedies: [step('use one of them; quantd recipe from FILE prints a recipe that you can edit')],
    isAboutOptions: true,
  },
  kernelMissing: {
    code: 'QD-4108',
    exit: exitCodes.usage,
    what: 'this version cannot make a type that the ftype gives to a tensor',
    remedies: [
      inTerminal('choose another ftype, or give the tensor another type with --tensor-type'),
      remedies.quickFile,
    ],
  },
  scaleMissing: {
    code: 'QD-4114',
    exit: exitCodes.usage,
    what: 'llama.cpp loads an NVFP4 matrix only with a scale tensor, and the source has none',
    remedies: [step('give the tensor another type of 4 bits, such as IQ4_NL or MXFP4')],
  },
  noMatch: {
    code: 'QD-4113',
    exit: exitCodes.usage,
    what: 'an option names tensors that the model does not have',
    remedies: [
      step('correct the name, or leave the option out; quantd inspect lists the tensors of a GGUF'),
    ],
  },
} as const satisfies Record<string, FaultKind>;
