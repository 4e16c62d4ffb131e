/** Faults of a checkpoint's files: QD-21xx for safetensors, QD-22xx for all others. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

const exit = exitCodes.input;
const again = 'download the file again: hf download REPO FILE --local-dir SOURCE';

export const checkpointFaults = {
  tensorFileTooShort: {
    code: 'QD-2101',
    exit,
    what: 'a safetensors file is too short to hold a header',
    remedies: [inTerminal(again), remedies.download],
  },
  headerLengthWrong: {
    code: 'QD-2102',
    exit,
    what: 'a safetensors file gives an impossible length for its header',
    remedies: [inTerminal(again), remedies.download],
  },
  headerNotJson: {
    code: 'QD-2103',
    exit,
    what: 'the header of a safetensors file is invalid',
    remedies: [inTerminal(again), remedies.download],
  },
  duplicateHeaderKey: {
    code: 'QD-2104',
    exit,
    what: 'the header of a safetensors file has a duplicate key',
    remedies: [step('do not use this file: programs would disagree about what is in it')],
  },
  tooManyTensors: {
    code: 'QD-2105',
    exit,
    what: 'a safetensors file lists too many tensors',
    remedies: [step('check where this file comes from')],
  },
  tensorEntryWrong: {
    code: 'QD-2106',
    exit,
    what: 'the header of a safetensors file describes a tensor incorrectly',
    remedies: [inTerminal(again), remedies.download],
  },
  tensorFileShorter: {
    code: 'QD-2107',
    exit,
    what: 'a safetensors file is shorter than its header says',
    remedies: [
      inTerminal('the download is incomplete: resume it with hf download REPO --local-dir SOURCE'),
      remedies.download,
    ],
  },
  tensorFileLonger: {
    code: 'QD-2108',
    exit,
    what: 'a safetensors file has extra bytes at its end',
    remedies: [inTerminal(again), remedies.download],
  },
  offsetsWrong: {
    code: 'QD-2109',
    exit,
    what: 'the tensors of a safetensors file overlap or leave gaps',
    remedies: [inTerminal(again), remedies.download],
  },
  shapeAndBytesDiffer: {
    code: 'QD-2110',
    exit,
    what: "a tensor's shape does not match its size in bytes",
    remedies: [inTerminal(again), remedies.download],
  },
  dtypeUnknown: {
    code: 'QD-2111',
    exit,
    what: 'a tensor has a dtype that is not part of the safetensors format',
    remedies: [inTerminal(again), remedies.download],
  },
  dtypeUnsupported: {
    code: 'QD-2112',
    exit,
    what: 'the model needs a tensor whose dtype cannot be converted',
    remedies: [
      step('use the BF16, F16 or F32 release of this model, not one that is already quantized'),
    ],
  },
  tensorNameWrong: {
    code: 'QD-2113',
    exit,
    what: 'a tensor has an invalid name',
    remedies: [step('do not use this file: no known tool writes such names')],
  },
  headerMetadataWrong: {
    code: 'QD-2114',
    exit,
    what: 'the __metadata__ of a safetensors file is not a map of strings to strings',
    remedies: [inTerminal(again), remedies.download],
  },
  neverArrived: {
    code: 'QD-2115',
    exit,
    what: 'a part of a file is missing: it contains only zeros',
    remedies: [
      inTerminal('the download is incomplete: resume it with hf download REPO --local-dir SOURCE'),
      remedies.download,
    ],
  },
  headerTooLong: {
    code: 'QD-2116',
    exit,
    what: 'the header of a safetensors file is too long',
    remedies: [
      step(
        "the usual cause is its __metadata__: load the file with Python's safetensors and save it without metadata",
      ),
    ],
  },

  configMissing: {
    code: 'QD-2201',
    exit,
    what: 'the model has no config.json',
    remedies: [
      inTerminal('pass the directory created by hf download REPO --local-dir SOURCE'),
      step('choose the folder that has config.json and the .safetensors files'),
    ],
  },
  fileTooLarge: {
    code: 'QD-2202',
    exit,
    what: 'a file is too large for what it should contain',
    remedies: [step('check where this file comes from')],
  },
  notJson: {
    code: 'QD-2203',
    exit,
    what: 'a file is not valid JSON',
    remedies: [inTerminal(again), remedies.download],
  },
  notObject: {
    code: 'QD-2204',
    exit,
    what: 'a JSON file does not hold an object',
    remedies: [inTerminal(again), remedies.download],
  },
  keyMissing: {
    code: 'QD-2205',
    exit,
    what: 'a value that the model needs is missing',
    remedies: [step('compare the file with the one in the original repository')],
  },
  keyWrong: {
    code: 'QD-2206',
    exit,
    what: 'a value has the wrong type or is out of range',
    remedies: [step('compare the file with the one in the original repository')],
  },
  lfsPointer: {
    code: 'QD-2207',
    exit,
    what: 'a file is only a Git LFS pointer, its content was not fetched',
    remedies: [
      inTerminal('run git lfs pull in SOURCE, or hf download REPO --local-dir SOURCE'),
      remedies.download,
    ],
  },
  notText: {
    code: 'QD-2208',
    exit,
    what: 'a file is not UTF-8 text',
    remedies: [inTerminal(again), remedies.download],
  },
  duplicateKey: {
    code: 'QD-2209',
    exit,
    what: 'a JSON file has a duplicate key',
    remedies: [step('remove one of the two: parsers disagree about which one applies')],
  },

  indexWrong: {
    code: 'QD-2211',
    exit,
    what: 'the index of the tensor files is invalid',
    remedies: [
      inTerminal(
        'download it again: hf download REPO model.safetensors.index.json --local-dir SOURCE',
      ),
      remedies.download,
    ],
  },
  shardNameWrong: {
    code: 'QD-2212',
    exit,
    what: 'the index names a file that is not a plain tensor file beside it',
    remedies: [step('do not use this checkpoint: its index points outside of it')],
  },
  shardMissing: {
    code: 'QD-2213',
    exit,
    what: 'a tensor file is missing',
    remedies: [
      inTerminal('the download is incomplete: resume it with hf download REPO --local-dir SOURCE'),
      remedies.download,
    ],
  },
  shardExtra: {
    code: 'QD-2214',
    exit,
    what: 'the model contains several complete sets of tensor files',
    remedies: [
      inTerminal('pass any file of the set you want: SOURCE/FILE.safetensors'),
      step('enter the path of one .safetensors file of the model that you want'),
    ],
  },
  tensorNotIndexed: {
    code: 'QD-2215',
    exit,
    what: 'a tensor file contains a tensor that is not in the index',
    remedies: [
      inTerminal('SOURCE mixes two releases: download this one again into an empty directory'),
      remedies.download,
    ],
  },
  duplicateTensor: {
    code: 'QD-2216',
    exit,
    what: 'two tensor files hold a tensor of the same name',
    remedies: [
      inTerminal('SOURCE mixes two releases: download this one again into an empty directory'),
      remedies.download,
    ],
  },
  tensorElsewhere: {
    code: 'QD-2217',
    exit,
    what: 'a tensor is not in the file that the index lists for it',
    remedies: [
      inTerminal('SOURCE mixes two releases: download this one again into an empty directory'),
      remedies.download,
    ],
  },
  tensorMissing: {
    code: 'QD-2218',
    exit,
    what: 'a tensor that the index names is in none of the files',
    remedies: [
      inTerminal('SOURCE mixes two releases: download this one again into an empty directory'),
      remedies.download,
    ],
  },

  noTensorFiles: {
    code: 'QD-2221',
    exit,
    what: 'the model has neither .safetensors files nor pytorch_model.bin',
    remedies: [
      inTerminal('pass the directory created by hf download REPO --local-dir SOURCE'),
      step('choose the folder that has config.json and the .safetensors files'),
    ],
  },
  pickleOnly: {
    code: 'QD-2222',
    exit,
    what: 'the model stores its tensors in a Python pickle that quantd cannot read as plain data',
    remedies: [
      step(
        'use a release with .safetensors files; if you trust this one, load it with transformers (from_pretrained) and save it again (save_pretrained)',
      ),
    ],
  },
  severalWithoutIndex: {
    code: 'QD-2223',
    exit,
    what: 'the folder has several tensor files, and nothing says which one is the model',
    remedies: [
      inTerminal(
        'name it: SOURCE/FILE.safetensors; or fetch the index: hf download REPO model.safetensors.index.json --local-dir SOURCE',
      ),
      step('enter the path of one .safetensors file of the model that you want'),
    ],
  },
  alreadyGguf: {
    code: 'QD-2224',
    exit,
    what: 'this is a folder or repository of GGUFs, not a checkpoint',
    remedies: [
      inTerminal('pass the checkpoint that they were made from, or one of the files'),
      remedies.original,
    ],
  },
  tokenizerMissing: {
    code: 'QD-2225',
    exit,
    what: 'the model lacks a file of the tokenizer',
    remedies: [
      inTerminal(
        'download it: hf download REPO tokenizer.json tokenizer_config.json --local-dir SOURCE',
      ),
      remedies.download,
    ],
  },
  quantized: {
    code: 'QD-2226',
    exit,
    what: 'the checkpoint is already quantized',
    remedies: [step('use the original model, in BF16, F16 or F32')],
  },
  adapter: {
    code: 'QD-2227',
    exit,
    what: 'quantd cannot merge this adapter',
    remedies: [
      step(
        'merge it into its base model first (merge_and_unload of peft), save the result, and pass that folder',
      ),
    ],
  },
  notPieces: {
    code: 'QD-2228',
    exit,
    what: 'tokenizer.model is not a SentencePiece vocabulary',
    remedies: [step('compare it with the one its publisher offers and download it again')],
  },
  notMerged: {
    code: 'QD-2229',
    exit,
    what: 'the checkpoint has the layers of an adapter (LoRA), which are not merged into its weights',
    remedies: [
      step('merge them before saving: model.merge_and_unload().save_pretrained(DIR), and give DIR'),
    ],
  },
  notGathered: {
    code: 'QD-2230',
    exit,
    what: 'the checkpoint has placeholders in place of weights, as DeepSpeed ZeRO-3 saves them',
    remedies: [
      inTerminal(
        'gather them where the training was saved: python zero_to_fp32.py . DIR --safe_serialization, and give DIR with the config and tokenizer',
      ),
      step('gather the weights with zero_to_fp32.py where the training was saved'),
    ],
  },
  ownForm: {
    code: 'QD-2231',
    exit,
    what: "the model has its weights only in Mistral's native format",
    remedies: [
      inTerminal(
        "if the repository also has model-*.safetensors, run hf download REPO --include 'model*' --local-dir SOURCE; otherwise convert the model with llama.cpp, and pass that GGUF",
      ),
      remedies.download,
    ],
  },
  fileOfHub: {
    code: 'QD-2232',
    exit,
    what: 'this is a .safetensors file, which is only a part of a model',
    remedies: [step('give its repository: org/name')],
  },
  pytorchDamaged: {
    code: 'QD-2233',
    exit,
    what: 'a PyTorch file is damaged or incomplete',
    remedies: [inTerminal(again), remedies.download],
  },
} as const satisfies Record<string, FaultKind>;
