/**
 * Faults of models: of config.json, the names of tensors, and the tokenizer.
 *
 * QD-23xx is the model and its config, QD-24xx the tokenizer. A value that is missing, of another kind
 * or out of range is a fault of the reader that found it (checkpoint/faults.ts).
 */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

// quantd quantizes GGUFs of any family.
const convertElsewhere =
  "convert it with llama.cpp's convert_hf_to_gguf.py and give that GGUF as SOURCE; for types that need an importance matrix, make one with llama-imatrix: --imatrix FILE";
const downloadAgain =
  'compare the files with the ones their publisher offers and download them again';

export const modelFaults = {
  unknownArchitecture: {
    code: 'QD-2301',
    exit: exitCodes.input,
    what: 'this version does not support this model architecture',
    remedies: [inTerminal(convertElsewhere), remedies.convertElsewhere],
  },
  missingTensor: {
    code: 'QD-2302',
    exit: exitCodes.input,
    what: 'the model lacks a tensor that config.json asks for',
    remedies: [step(downloadAgain)],
  },
  unknownTensor: {
    code: 'QD-2303',
    exit: exitCodes.input,
    what: 'the model has tensors that do not belong to its architecture',
    remedies: [
      inTerminal(`if the model needs them, ${convertElsewhere}`),
      remedies.convertElsewhere,
    ],
  },
  tensorShape: {
    code: 'QD-2304',
    exit: exitCodes.input,
    what: "a tensor's shape does not match config.json",
    remedies: [step('config.json and the weights must come from the same checkpoint')],
  },
  repeatedTensor: {
    code: 'QD-2305',
    exit: exitCodes.input,
    what: 'the model has the same tensor under two names',
    remedies: [step(downloadAgain)],
  },
  mixedDtypes: {
    code: 'QD-2306',
    exit: exitCodes.input,
    what: 'the experts of one tensor are stored in different element types',
    remedies: [step('save the checkpoint again in one element type')],
  },
  badDescription: {
    code: 'QD-2308',
    exit: exitCodes.network,
    what: 'another machine sent an invalid description of a model',
    remedies: [
      inTerminal('run the same version of quantd on all machines; check with quantd peers'),
      step('install the same version of quantd on all machines'),
    ],
  },
  metadataKey: {
    code: 'QD-2309',
    exit: exitCodes.input,
    what: '--metadata has a key or a kind of value that is not one of `general.*`',
    remedies: [
      inTerminal(
        'docs/internals/gguf.md lists them; any other key is set with --override-kv KEY=TYPE:VALUE',
      ),
      remedies.options,
    ],
    isAboutOptions: true,
  },
  noEncoders: {
    code: 'QD-2310',
    exit: exitCodes.input,
    what: 'cannot create this mmproj file',
    remedies: [
      inTerminal(
        "leave it out with --mmproj none, or make it with llama.cpp's convert_hf_to_gguf.py --mmproj",
      ),
      remedies.convertElsewhere,
    ],
  },
  headAlone: {
    code: 'QD-2311',
    exit: exitCodes.input,
    what: 'an MTP head cannot run without its model, so it cannot be calibrated or scored',
    remedies: [
      inTerminal(
        'quantize it without --calibration, or give it to the release of its model: --mtp HEAD',
      ),
      remedies.quickFile,
    ],
  },
  otherHead: {
    code: 'QD-2312',
    exit: exitCodes.input,
    what: '--mtp is not an MTP head of this model',
    remedies: [step('the head of google/NAME is google/NAME-assistant')],
    isAboutOptions: true,
  },
  unsupportedConfig: {
    code: 'QD-2307',
    exit: exitCodes.input,
    what: 'the model uses a feature that a GGUF of this architecture cannot express',
    remedies: [
      step(
        'llama.cpp cannot run this model: use transformers or sentence-transformers. Changing the setting, or using a converter that ignores it, gives wrong results',
      ),
    ],
  },
} as const satisfies Record<string, FaultKind>;

/** QD-2307 for a limit of quantd, which llama.cpp may not have. */
export const unimplementedConfig: FaultKind = {
  ...modelFaults.unsupportedConfig,
  what: 'the model uses a feature that this version does not convert',
  remedies: [
    inTerminal(`if llama.cpp supports it, ${convertElsewhere}`),
    remedies.convertElsewhere,
  ],
};

export const tokenizerFaults = {
  tokenizerKind: {
    code: 'QD-2401',
    exit: exitCodes.input,
    what: 'tokenizer.json is not of the kind this model family uses',
    remedies: [step('config.json and the tokenizer must come from the same checkpoint')],
  },
  tokenIds: {
    code: 'QD-2402',
    exit: exitCodes.input,
    what: 'the token ids are not 0, 1, 2, … without gaps and repeats',
    remedies: [step(downloadAgain)],
  },
  vocabularySize: {
    code: 'QD-2403',
    exit: exitCodes.input,
    what: 'the tokenizer has more tokens than the model has embedding rows',
    remedies: [step('config.json and the tokenizer must come from the same checkpoint')],
  },
  mergeParts: {
    code: 'QD-2404',
    exit: exitCodes.input,
    what: 'a merge of tokenizer.json is not a pair of tokens that make a token',
    remedies: [step(downloadAgain)],
  },
  specialToken: {
    code: 'QD-2405',
    exit: exitCodes.input,
    what: 'a special token is missing or not one of the tokens',
    remedies: [step('name it in tokenizer_config.json, or give its id in config.json')],
  },
  tokenizerSize: {
    code: 'QD-2406',
    exit: exitCodes.input,
    what: 'the tokenizer is too large',
    remedies: [step(downloadAgain)],
  },
  byteTokens: {
    code: 'QD-2407',
    exit: exitCodes.input,
    what: 'the tokenizer lacks a token for one of the 256 bytes',
    remedies: [step(downloadAgain)],
  },
  preTokenizer: {
    code: 'QD-2408',
    exit: exitCodes.input,
    what: 'tokenizer.json uses a pre-tokenizer that this version does not know',
    remedies: [
      inTerminal(
        "if you know llama.cpp's name for the rule: --override-kv tokenizer.ggml.pre=str:NAME; otherwise convert it with llama.cpp's convert_hf_to_gguf.py and give that GGUF as SOURCE",
      ),
      remedies.convertElsewhere,
    ],
  },
  sentencePiece: {
    code: 'QD-2409',
    exit: exitCodes.input,
    what: 'the SentencePiece vocabulary is one that llama.cpp cannot use: it has no merges (unigram)',
    remedies: [inTerminal(convertElsewhere), remedies.convertElsewhere],
  },
} as const satisfies Record<string, FaultKind>;
