/** Everything that can be wrong with a GGUF: QD-31xx when reading one, QD-32xx when laying one out. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';

const { input } = exitCodes;
const again = 'download or copy the file again, and compare its SHA-256';
const report = 'the program that wrote this file is faulty: convert the model again';

export const ggufFaults = {
  notGguf: {
    code: 'QD-3101',
    exit: input,
    what: 'the file is not a GGUF',
    remedies: [step('name a .gguf or .safetensors file')],
  },
  truncated: {
    code: 'QD-3102',
    exit: input,
    what: 'the file ends inside the header of the GGUF',
    remedies: [step(again)],
  },
  unsupportedVersion: {
    code: 'QD-3103',
    exit: input,
    what: 'this version of the GGUF format is not supported',
    remedies: [step('convert the model again: versions 2 and 3, little endian, are read')],
  },
  overLimit: {
    code: 'QD-3104',
    exit: input,
    what: 'the header of the GGUF exceeds a limit',
    remedies: [
      step(
        'no known model comes near the limits of docs/internals/gguf.md: do not trust this file',
      ),
    ],
  },
  impossibleCount: {
    code: 'QD-3105',
    exit: input,
    what: 'the GGUF lists more entries than fit into the file',
    remedies: [step(again)],
  },
  badKey: {
    code: 'QD-3106',
    exit: input,
    what: 'a metadata key is malformed',
    remedies: [step(report)],
  },
  duplicateKey: {
    code: 'QD-3107',
    exit: input,
    what: 'a metadata key appears twice',
    remedies: [step(report)],
  },
  unknownValueType: {
    code: 'QD-3108',
    exit: input,
    what: 'a metadata value has an unknown type',
    remedies: [step(report)],
  },
  nestedArray: {
    code: 'QD-3109',
    exit: input,
    what: 'a metadata array contains arrays',
    remedies: [step(report)],
  },
  badBool: {
    code: 'QD-3110',
    exit: input,
    what: 'a metadata boolean is neither 0 nor 1',
    remedies: [step(report)],
  },
  badAlignment: {
    code: 'QD-3111',
    exit: input,
    what: 'general.alignment is not a u32 that is a power of two up to 2^20',
    remedies: [step(report)],
  },
  badArchitecture: {
    code: 'QD-3112',
    exit: input,
    what: 'general.architecture is missing or not a string',
    remedies: [step(report)],
  },
  badTensorName: {
    code: 'QD-3113',
    exit: input,
    what: 'a tensor name is malformed',
    remedies: [step(report)],
  },
  duplicateTensor: {
    code: 'QD-3114',
    exit: input,
    what: 'a tensor name appears twice',
    remedies: [step(report)],
  },
  badShape: {
    code: 'QD-3115',
    exit: input,
    what: 'a tensor has an impossible shape',
    remedies: [step(report)],
  },
  unknownBlockType: {
    code: 'QD-3116',
    exit: input,
    what: 'a tensor has an unknown or retired block type',
    remedies: [step('convert the model again with a current llama.cpp, or update quantd')],
  },
  badOffset: {
    code: 'QD-3117',
    exit: input,
    what: 'a tensor does not start where the one before it ends',
    remedies: [step(report)],
  },
  outsideFile: {
    code: 'QD-3118',
    exit: input,
    what: 'a tensor extends past the end of the file',
    remedies: [step(again)],
  },
  trailingBytes: {
    code: 'QD-3119',
    exit: input,
    what: 'the file has extra bytes after the last tensor',
    remedies: [step(again)],
  },
  badSplit: {
    code: 'QD-3120',
    exit: input,
    what: 'the parts of a split GGUF do not belong together',
    remedies: [step('put all parts of one download, and no others, into one folder')],
  },
  lfsPointer: {
    code: 'QD-3121',
    exit: input,
    what: 'the file is only a Git LFS pointer: the GGUF itself was not fetched',
    remedies: [step('run git lfs pull in its folder, or hf download REPO FILE')],
  },
  cutPart: {
    code: 'QD-3122',
    exit: input,
    what: 'the file is a piece of a GGUF that was split by size, not between tensors',
    remedies: [step('join all pieces in their order: cat PIECES > FILE.gguf')],
  },
  joinedParts: {
    code: 'QD-3123',
    exit: input,
    what: 'the parts of a split GGUF were joined with cat, which does not make a valid GGUF',
    remedies: [
      inTerminal(
        'use the original parts: any of them as SOURCE, or quantd merge PART --out FILE.gguf',
      ),
      step('use one of the original parts'),
    ],
  },
  unwritableKey: {
    code: 'QD-3201',
    exit: input,
    what: 'a metadata key cannot be written',
    remedies: [
      step(
        'keys are words of ASCII letters, digits, _ and - with dots between them, each key once',
      ),
    ],
  },
  unwritableValue: {
    code: 'QD-3202',
    exit: input,
    what: 'a metadata value does not fit its type',
    remedies: [
      inTerminal('look at the value in config.json, tokenizer.json or on the command line'),
      step('correct that value in config.json or tokenizer.json'),
    ],
  },
  unwritableName: {
    code: 'QD-3203',
    exit: input,
    what: 'a tensor name cannot be written',
    remedies: [
      step('names have 1 to 63 bytes of UTF-8 without control characters, each name once'),
    ],
  },
  unwritableShape: {
    code: 'QD-3204',
    exit: input,
    what: 'a tensor of this shape cannot be written in this block type',
    remedies: [step('rows must be whole blocks: choose another type for this tensor')],
  },
  unwritableSize: {
    code: 'QD-3205',
    exit: input,
    what: 'the GGUF would exceed a limit of the format',
    remedies: [step('see the limits in docs/internals/gguf.md')],
  },
  alignmentDisagrees: {
    code: 'QD-3206',
    exit: input,
    what: 'general.alignment disagrees with the alignment the file is laid out with',
    remedies: [step('remove the key or write the alignment in use, as u32')],
  },
} as const satisfies Record<string, FaultKind>;
