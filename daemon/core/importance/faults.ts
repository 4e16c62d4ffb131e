/** Faults of an importance matrix and its options: QD-43xx. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

const { input, network, usage } = exitCodes;
const again = 'recompute it with llama-imatrix, or download it again and compare its SHA-256';

export const importanceFaults = {
  fileMissing: {
    code: 'QD-4301',
    exit: input,
    what: 'the importance matrix cannot be read',
    remedies: [inTerminal('check the path given with --imatrix'), remedies.options],
  },
  truncated: {
    code: 'QD-4302',
    exit: input,
    what: 'the importance matrix is truncated',
    remedies: [step(again)],
  },
  notImportance: {
    code: 'QD-4303',
    exit: input,
    what: 'the file is a GGUF, but not an importance matrix',
    remedies: [step('give the imatrix.gguf or .dat written by llama-imatrix, not a model')],
  },
  badMetadata: {
    code: 'QD-4304',
    exit: input,
    what: 'a metadata key of the importance matrix is missing or has the wrong type',
    remedies: [step(again)],
  },
  unpaired: {
    code: 'QD-4305',
    exit: input,
    what: 'an entry of the importance matrix has sums without counts, or counts without sums',
    remedies: [step(again)],
  },
  badEntryType: {
    code: 'QD-4306',
    exit: input,
    what: 'an entry of the importance matrix is not stored as F32',
    remedies: [step(again)],
  },
  badEntrySize: {
    code: 'QD-4307',
    exit: input,
    what: 'an entry of the importance matrix has an impossible size',
    remedies: [step(again)],
  },
  badEntryName: {
    code: 'QD-4308',
    exit: input,
    what: 'the name of an entry of the importance matrix is malformed',
    remedies: [step(again)],
  },
  duplicateEntry: {
    code: 'QD-4309',
    exit: input,
    what: 'an entry appears twice in the importance matrix',
    remedies: [step(again)],
  },
  noEntries: {
    code: 'QD-4310',
    exit: input,
    what: 'the importance matrix has no entries',
    remedies: [step(again)],
  },
  impossibleCount: {
    code: 'QD-4311',
    exit: input,
    what: 'the importance matrix lists more entries than fit into the file',
    remedies: [step('the file is damaged, or it is neither an imatrix.gguf nor an imatrix.dat')],
  },
  trailingBytes: {
    code: 'QD-4312',
    exit: input,
    what: 'the importance matrix has extra bytes at its end',
    remedies: [step(again)],
  },
  badWeight: {
    code: 'QD-4313',
    exit: input,
    what: 'the importance matrix has a value that is negative or not finite',
    remedies: [
      step('the calibration overflowed or the file is damaged: recompute it with llama-imatrix'),
    ],
  },
  badCount: {
    code: 'QD-4314',
    exit: input,
    what: 'the importance matrix has an invalid count',
    remedies: [step(again)],
  },
  sizeDiffers: {
    code: 'QD-4315',
    exit: input,
    what: 'an entry of the importance matrix does not match the size of its tensor',
    remedies: [
      inTerminal(
        'use an imatrix computed for this model, or skip the entry: --exclude-weights NAME',
      ),
      remedies.options,
    ],
  },
  bothFilters: {
    code: 'QD-4316',
    exit: usage,
    what: '--include-weights and --exclude-weights cannot be given together',
    remedies: [step('use one of the two')],
    isAboutOptions: true,
  },
  filterAlone: {
    code: 'QD-4317',
    exit: usage,
    what: '--include-weights and --exclude-weights need an importance matrix',
    remedies: [inTerminal('add --imatrix FILE, or leave the option out'), remedies.options],
    isAboutOptions: true,
  },
  nothingLeft: {
    code: 'QD-4318',
    exit: usage,
    what: 'the filters leave no entry of the importance matrix',
    remedies: [
      step(
        'filters are substrings of entry names, such as ffn_down; quantd inspect FILE lists them',
      ),
    ],
  },
  unknownCompat: {
    code: 'QD-4319',
    exit: usage,
    what: '--compat does not know this tool',
    remedies: [inTerminal('write --compat llama-quantize'), remedies.options],
    isAboutOptions: true,
  },
  pathCutInside: {
    code: 'QD-4320',
    exit: usage,
    what: 'the path of the importance matrix would be cut inside a character',
    remedies: [
      inTerminal('llama-quantize keeps 127 bytes of it: use a shorter name, or leave --compat out'),
      remedies.options,
    ],
  },
  sumRefused: {
    code: 'QD-4321',
    exit: input,
    what: 'a sum of squares is not finite, or 2^62 or more',
    remedies: [
      step('the checkpoint overflows on this text: leave the chunk out, or try another text'),
    ],
  },
  sumsOverflow: {
    code: 'QD-4322',
    exit: input,
    what: 'the sums of squares of several groups are together 2^63 or more',
    remedies: [step('the checkpoint overflows on this text: try fewer chunks, or another text')],
  },
  badSums: {
    code: 'QD-4323',
    exit: network,
    what: 'a peer sent impossible sums for a layer',
    remedies: [
      inTerminal(
        'a peer is faulty or runs a different version: compare quantd --version on all machines',
      ),
      step('install the same version of quantd on all machines, and test their memory'),
    ],
  },
  entriesDiffer: {
    code: 'QD-4324',
    exit: input,
    what: 'an entry has different sizes in two importance matrices',
    remedies: [
      inTerminal('merge only matrices of the same model: leave one --in-file out'),
      remedies.options,
    ],
  },
  mergedCount: {
    code: 'QD-4325',
    exit: input,
    what: 'the merged importance matrices exceed the largest count of the format',
    remedies: [inTerminal('merge fewer of them: leave one --in-file out'), remedies.options],
  },
  datTooLarge: {
    code: 'QD-4326',
    exit: input,
    what: 'the importance matrix does not fit into the older .dat format',
    remedies: [inTerminal('write it as GGUF: --format gguf'), remedies.options],
  },
} as const satisfies Record<string, FaultKind>;
