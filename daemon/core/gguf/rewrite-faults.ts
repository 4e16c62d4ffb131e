/** Faults of splitting and merging a GGUF, and of editing its metadata. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';

const { usage, input } = exitCodes;

export const rewriteFaults = {
  notOneFile: {
    code: 'QD-3401',
    exit: usage,
    what: 'SOURCE is a directory',
    remedies: [
      inTerminal(
        'name a .gguf file; a checkpoint becomes one with: quantd convert SOURCE --type BF16 --out FILE',
      ),
    ],
    isAboutOptions: true,
  },
  alreadySplit: {
    code: 'QD-3402',
    exit: usage,
    what: 'the GGUF is already split',
    remedies: [inTerminal('merge it first: quantd merge FIRST-PART --out FILE')],
  },
  notSplit: {
    code: 'QD-3403',
    exit: usage,
    what: 'the GGUF is not split: there is nothing to merge',
    remedies: [step('name a part of a split GGUF, such as model-00001-of-00003.gguf')],
  },
  tooManyParts: {
    code: 'QD-3404',
    exit: usage,
    what: 'the GGUF would be split into too many parts',
    remedies: [inTerminal('raise --split-max-tensors or --split-max-size')],
  },
  badPrefix: {
    code: 'QD-3405',
    exit: usage,
    what: 'invalid file name prefix',
    remedies: [inTerminal('name the parts without their numbers: --out DIR/model')],
  },
  ownSource: {
    code: 'QD-3406',
    exit: usage,
    what: 'an output would overwrite SOURCE',
    remedies: [
      inTerminal(
        'choose another --out; to change only metadata, run quantd retouch FILE --in-place',
      ),
    ],
    isAboutOptions: true,
  },
  badSetting: {
    code: 'QD-3407',
    exit: usage,
    what: 'a setting cannot be used',
    remedies: [
      inTerminal(
        'write for example --set general.license=str:mit or --set \'general.tags=str[]:["a"]\'',
      ),
    ],
  },
  guardedKey: {
    code: 'QD-3408',
    exit: usage,
    what: 'this key decides how the tensors are read',
    remedies: [
      inTerminal('leave it as it is: it follows from the model; --force changes it anyway'),
    ],
  },
  layoutKey: {
    code: 'QD-3409',
    exit: usage,
    what: 'this key describes the layout of the file',
    remedies: [inTerminal('use quantd split or quantd merge instead')],
  },
  noSuchKey: {
    code: 'QD-3410',
    exit: usage,
    what: 'a key to remove does not exist',
    remedies: [inTerminal('quantd inspect FILE shows the keys')],
  },
  typeChanges: {
    code: 'QD-3411',
    exit: usage,
    what: 'a setting would change the type of a key',
    remedies: [
      inTerminal('keep its current type, which llama.cpp expects; --force changes it anyway'),
    ],
  },
  nothingAsked: {
    code: 'QD-3412',
    exit: usage,
    what: 'no changes were given',
    remedies: [inTerminal('give at least one of --set, --remove, --name or --chat-template')],
  },
  duplicateKey: {
    code: 'QD-3413',
    exit: usage,
    what: 'a key is named twice',
    remedies: [inTerminal('name each key once in --set, --remove, --name and --chat-template')],
  },
  badTemplate: {
    code: 'QD-3414',
    exit: input,
    what: 'the file is not a chat template',
    remedies: [step('name a text file in UTF-8, such as chat_template.jinja of the model')],
  },
  twoLimits: {
    code: 'QD-3416',
    exit: usage,
    what: '--split-max-tensors and --split-max-size cannot be combined',
    remedies: [step('give one of the two')],
    isAboutOptions: true,
  },
  laterPart: {
    code: 'QD-3415',
    exit: usage,
    what: 'only the first part of a split GGUF has metadata of the model',
    remedies: [step('name the part with 00001 in its name')],
  },
} as const satisfies Record<string, FaultKind>;
