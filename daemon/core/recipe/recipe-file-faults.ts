/** Faults of a recipe's content: QD-54xx. faults.ts has those of type names and patterns. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const recipeFileFaults = {
  unknownKey: {
    code: 'QD-5403',
    exit: exitCodes.usage,
    what: 'a recipe has an unknown key',
    remedies: [step('correct or delete it; quantd recipe show Q4_K_M prints a valid recipe')],
  },
  badValue: {
    code: 'QD-5404',
    exit: exitCodes.usage,
    what: 'a recipe has an invalid value',
    remedies: [step('correct it; quantd recipe show Q4_K_M prints a valid recipe')],
  },
  keyMissing: {
    code: 'QD-5405',
    exit: exitCodes.usage,
    what: 'a recipe is missing a required key',
    remedies: [step('add it; quantd recipe show Q4_K_M prints a valid recipe')],
  },
  otherSchema: {
    code: 'QD-5406',
    exit: exitCodes.usage,
    what: 'the version of the recipe is invalid or unsupported',
    remedies: [step('update quantd, or write the recipe for version 1: recipe = 1')],
  },
  unknownMix: {
    code: 'QD-5407',
    exit: exitCodes.usage,
    what: 'an output uses a mix that the recipe does not define',
    remedies: [step('add it as [mix.NAME], or correct the name in use = […]')],
  },
  tooManyPatterns: {
    code: 'QD-5408',
    exit: exitCodes.usage,
    what: 'an output has too many tensor patterns, including those of its mixes',
    remedies: [step('put several names into one pattern: "ffn_(up|gate)_exps"')],
  },
  reservedName: {
    code: 'QD-5409',
    exit: exitCodes.usage,
    what: 'an output has a name that a release uses for another file',
    remedies: [step('choose another name')],
  },
  duplicateName: {
    code: 'QD-5410',
    exit: exitCodes.usage,
    what: 'two outputs of a recipe have the same name',
    remedies: [step('give each a name of its own: name = "Q4_K_M_ATTN"')],
  },
  optionsWithoutType: {
    code: 'QD-5411',
    exit: exitCodes.usage,
    what: 'an option applies to --type, which is not given',
    remedies: [inTerminal('write it into the recipe, or add --type'), remedies.options],
    isAboutOptions: true,
  },
  nothingAsked: {
    code: 'QD-5412',
    exit: exitCodes.usage,
    what: 'no output type is given',
    remedies: [
      inTerminal('add --type Q4_K_M, --fits 16GB --best, or --recipe FILE'),
      remedies.options,
    ],
  },
  calibrationTwice: {
    code: 'QD-5413',
    exit: exitCodes.usage,
    what: 'the recipe and an option disagree about calibration',
    remedies: [step('leave the option out, or change the recipe')],
  },
  textMissing: {
    code: 'QD-5414',
    exit: exitCodes.usage,
    what: 'a recipe computes an importance matrix, but no calibration text is given',
    remedies: [
      inTerminal('add --calibration FILE, or --imatrix FILE for an existing matrix'),
      remedies.options,
    ],
  },
  fileMissing: {
    code: 'QD-5415',
    exit: exitCodes.input,
    what: 'a recipe cannot be opened',
    remedies: [
      step('check the path; quantd recipe show Q4_K_M > recipe.toml creates one to start from'),
    ],
  },
  fileTooLarge: {
    code: 'QD-5416',
    exit: exitCodes.input,
    what: 'a recipe is too large',
    remedies: [step('put several names into one pattern: "ffn_(up|gate)_exps"')],
  },
  nothingToRefine: {
    code: 'QD-5421',
    exit: exitCodes.usage,
    what: 'none of these types can be refined',
    remedies: [
      inTerminal('remove --refine, or add a type from Q2_K to Q6_K, Q4_0 to Q5_1, IQ3 or IQ4'),
      remedies.options,
    ],
  },
  gramMissing: {
    code: 'QD-5422',
    exit: exitCodes.usage,
    what: 'refining needs the Gram matrices of the inputs, which an importance matrix does not contain',
    remedies: [
      inTerminal(
        'remove --imatrix: quantd then computes both on its default text, or on --calibration FILE. If quantd cannot run the model, keep --imatrix, and use --type TYPE --best without --refine and --like',
      ),
      remedies.options,
    ],
  },
} as const satisfies Record<string, FaultKind>;
