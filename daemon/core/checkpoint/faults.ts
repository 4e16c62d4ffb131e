/** Faults of a checkpoint's files: QD-21xx for safetensors, QD-22xx for all others. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';

const exit = exitCodes.input;
const again = 'download the file again: hf download REPO FILE --local-dir SOURCE';

export const checkpointFaults = {
  tensorFileTooShort: {
    code: 'QD-2101',
    exit,
    what: 'a safetensors file is too short to hold a header',
    hint: again,
  },
  headerLengthWrong: {
    code: 'QD-2102',
    exit,
    what: 'a safetensors file gives an impossible length for its header',
    hint: again,
  },
  headerNotJson: {
    code: 'QD-2103',
    exit,
    what: 'the header of a safetensors file is invalid',
    hint: again,
  },
  duplicateHeaderKey: {
    code: 'QD-2104',
    exit,
    what: 'the header of a safetensors file has a duplicate key',
    hint: 'do not use this file: programs would disagree about what is in it',
  },
  tooManyTensors: {
    code: 'QD-2105',
    exit,
    what: 'a safetensors file lists too many tensors',
    hint: 'check where this file comes from',
  },
  tensorEntryWrong: {
    code: 'QD-2106',
    exit,
    what: 'the header of a safetensors file describes a tensor incorrectly',
    hint: again,
  },
  tensorFileShorter: {
    code: 'QD-2107',
    exit,
    what: 'a safetensors file is shorter than its header says',
    hint: 'the download is incomplete: resume it with hf download REPO --local-dir SOURCE',
  },
  tensorFileLonger: {
    code: 'QD-2108',
    exit,
    what: 'a safetensors file has extra bytes at its end',
    hint: again,
  },
  offsetsWrong: {
    code: 'QD-2109',
    exit,
    what: 'the tensors of a safetensors file overlap or leave gaps',
    hint: again,
  },
  shapeAndBytesDiffer: {
    code: 'QD-2110',
    exit,
    what: "a tensor's shape does not match its size in bytes",
    hint: again,
  },
  dtypeUnknown: {
    code: 'QD-2111',
    exit,
    what: 'a tensor has a dtype that is not part of the safetensors format',
    hint: again,
  },
  dtypeUnsupported: {
    code: 'QD-2112',
    exit,
    what: 'the model needs a tensor whose dtype cannot be converted',
    hint: 'use the BF16, F16 or F32 release of this model, not one that is already quantized',
  },
  tensorNameWrong: {
    code: 'QD-2113',
    exit,
    what: 'a tensor has an invalid name',
    hint: 'do not use this file: no known tool writes such names',
  },
  headerMetadataWrong: {
    code: 'QD-2114',
    exit,
    what: 'the __metadata__ of a safetensors file is not a map of strings to strings',
    hint: again,
  },
  neverArrived: {
    code: 'QD-2115',
    exit,
    what: 'a part of a file is missing: it contains only zeros',
    hint: 'the download is incomplete: resume it with hf download REPO --local-dir SOURCE',
  },
  headerTooLong: {
    code: 'QD-2116',
    exit,
    what: 'the header of a safetensors file is too long',
    hint: "the usual cause is its __metadata__: load the file with Python's safetensors and save it without metadata",
  },

  configMissing: {
    code: 'QD-2201',
    exit,
    what: 'SOURCE has no config.json',
    hint: 'pass the directory created by hf download REPO --local-dir SOURCE',
  },
  fileTooLarge: {
    code: 'QD-2202',
    exit,
    what: 'a file is too large for what it should contain',
    hint: 'check where this file comes from',
  },
  notJson: {
    code: 'QD-2203',
    exit,
    what: 'a file is not valid JSON',
    hint: again,
  },
  notObject: {
    code: 'QD-2204',
    exit,
    what: 'a JSON file does not hold an object',
    hint: again,
  },
  keyMissing: {
    code: 'QD-2205',
    exit,
    what: 'a value that the model needs is missing',
    hint: 'compare the file with the one in the original repository',
  },
  keyWrong: {
    code: 'QD-2206',
    exit,
    what: 'a value has the wrong type or is out of range',
    hint: 'compare the file with the one in the original repository',
  },
  lfsPointer: {
    code: 'QD-2207',
    exit,
    what: 'a file is only a Git LFS pointer, its content was not fetched',
    hint: 'run git lfs pull in SOURCE, or hf download REPO --local-dir SOURCE',
  },
  notText: {
    code: 'QD-2208',
    exit,
    what: 'a file is not UTF-8 text',
    hint: again,
  },
  duplicateKey: {
    code: 'QD-2209',
    exit,
    what: 'a JSON file has a duplicate key',
    hint: 'remove one of the two: parsers disagree about which one applies',
  },

  indexWrong: {
    code: 'QD-2211',
    exit,
    what: 'the index of the tensor files is invalid',
    hint: 'download it again: hf download REPO model.safetensors.index.json --local-dir SOURCE',
  },
  shardNameWrong: {
    code: 'QD-2212',
    exit,
    what: 'the index names a file that is not a plain tensor file beside it',
    hint: 'do not use this checkpoint: its index points outside of it',
  },
  shardMissing: {
    code: 'QD-2213',
    exit,
    what: 'a tensor file is missing',
    hint: 'the download is incomplete: resume it with hf download REPO --local-dir SOURCE',
  },
  shardExtra: {
    code: 'QD-2214',
    exit,
    what: 'SOURCE contains several complete sets of tensor files',
    hint: 'pass any file of the set you want: SOURCE/FILE.safetensors',
  },
  tensorNotIndexed: {
    code: 'QD-2215',
    exit,
    what: 'a tensor file contains a tensor that is not in the index',
    hint: 'SOURCE mixes two releases: download this one again into an empty directory',
  },
  duplicateTensor: {
    code: 'QD-2216',
    exit,
    what: 'two tensor files hold a tensor of the same name',
    hint: 'SOURCE mixes two releases: download this one again into an empty directory',
  },
  tensorElsewhere: {
    code: 'QD-2217',
    exit,
    what: 'a tensor is not in the file that the index lists for it',
    hint: 'SOURCE mixes two releases: download this one again into an empty directory',
  },
  tensorMissing: {
    code: 'QD-2218',
    exit,
    what: 'a tensor that the index names is in none of the files',
    hint: 'SOURCE mixes two releases: download this one again into an empty directory',
  },

  noTensorFiles: {
    code: 'QD-2221',
    exit,
    what: 'SOURCE has neither .safetensors files nor pytorch_model.bin',
    hint: 'pass the directory created by hf download REPO --local-dir SOURCE',
  },
  pickleOnly: {
    code: 'QD-2222',
    exit,
    what: 'SOURCE stores its tensors in a Python pickle that quantd cannot read as plain data',
    hint: 'use a release with .safetensors files; if you trust this one, load it with transformers (from_pretrained) and save it again (save_pretrained)',
  },
  severalWithoutIndex: {
    code: 'QD-2223',
    exit,
    what: 'SOURCE has several tensor files, and nothing says which one is the model',
    hint: 'name it: SOURCE/FILE.safetensors; or fetch the index: hf download REPO model.safetensors.index.json --local-dir SOURCE',
  },
  alreadyGguf: {
    code: 'QD-2224',
    exit,
    what: 'SOURCE is a folder or repository of GGUFs, not a checkpoint',
    hint: 'pass the checkpoint that they were made from, or one of the files',
  },
  tokenizerMissing: {
    code: 'QD-2225',
    exit,
    what: 'SOURCE lacks a file of the tokenizer',
    hint: 'download it: hf download REPO tokenizer.json tokenizer_config.json --local-dir SOURCE',
  },
  quantized: {
    code: 'QD-2226',
    exit,
    what: 'the checkpoint is already quantized',
    hint: 'use the original model, in BF16, F16 or F32',
  },
  adapter: {
    code: 'QD-2227',
    exit,
    what: 'quantd cannot merge this adapter',
    hint: 'merge it into its base model first (merge_and_unload of peft), save the result, and pass that folder',
  },
  notPieces: {
    code: 'QD-2228',
    exit,
    what: 'tokenizer.model is not a SentencePiece vocabulary',
    hint: 'compare it with the one its publisher offers and download it again',
  },
  notMerged: {
    code: 'QD-2229',
    exit,
    what: 'the checkpoint has the layers of an adapter (LoRA), which are not merged into its weights',
    hint: 'merge them before saving: model.merge_and_unload().save_pretrained(DIR), and give DIR',
  },
  notGathered: {
    code: 'QD-2230',
    exit,
    what: 'the checkpoint has placeholders in place of weights, as DeepSpeed ZeRO-3 saves them',
    hint: 'gather them where the training was saved: python zero_to_fp32.py . DIR --safe_serialization, and give DIR with the config and tokenizer',
  },
  ownForm: {
    code: 'QD-2231',
    exit,
    what: "SOURCE has the weights only in Mistral's native format",
    hint: "the same repository has them as model-*.safetensors: hf download REPO --include 'model*' --local-dir SOURCE",
  },
  fileOfHub: {
    code: 'QD-2232',
    exit,
    what: 'SOURCE is a .safetensors file, which is only a part of a model',
    hint: 'give its repository: org/name',
  },
  pytorchDamaged: {
    code: 'QD-2233',
    exit,
    what: 'a PyTorch file is damaged or incomplete',
    hint: again,
  },
} as const satisfies Record<string, FaultKind>;
