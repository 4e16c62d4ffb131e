/** Faults of the directory that SOURCE names: QD-62xx. */

import { exitCodes, type FaultKind } from '../../../../proto/fault.ts';
import { handledFaults } from '../../../../proto/handled-faults.ts';
import { inTerminal, remedies, step } from '../../../../proto/remedy.ts';
import { sourceChanged } from '../../../../proto/source-changed.ts';

export const sourceFaults = {
  sourceMissing: handledFaults.sourceMissing,
  sourceNotDirectory: {
    code: 'QD-6202',
    exit: exitCodes.input,
    what: 'the model is not a directory',
    remedies: [
      step('specify the directory that contains config.json and the .safetensors files, or a GGUF'),
    ],
  },
  notRegular: {
    code: 'QD-6204',
    exit: exitCodes.input,
    what: 'the model contains a pipe, a socket or a device',
    remedies: [step('remove it: a checkpoint consists of files only')],
  },
  brokenLink: {
    code: 'QD-6205',
    exit: exitCodes.input,
    what: 'the model contains a broken symbolic link',
    remedies: [
      inTerminal('the download is incomplete: resume it with hf download REPO'),
      remedies.download,
    ],
  },
  readFailed: {
    code: 'QD-6206',
    exit: exitCodes.input,
    what: 'the model cannot be read',
    remedies: [step('check the permissions, and dmesg for disk errors')],
  },
  fileShorter: {
    code: 'QD-6207',
    exit: exitCodes.input,
    what: 'a file of the model is shorter than it should be',
    remedies: [
      inTerminal('the download is incomplete: resume it with hf download REPO --local-dir SOURCE'),
      remedies.download,
    ],
  },
  sourceChanged,
  tooManyFiles: {
    code: 'QD-6209',
    exit: exitCodes.input,
    what: 'the folder has too many files to be a checkpoint',
    remedies: [step('specify the directory of one model, not a parent directory')],
  },
  fileMissing: {
    code: 'QD-6210',
    exit: exitCodes.input,
    what: 'the model has no such file',
    remedies: [
      inTerminal('the download is incomplete: resume it with hf download REPO --local-dir SOURCE'),
      remedies.download,
    ],
  },
  notFile: {
    code: 'QD-6211',
    exit: exitCodes.input,
    what: 'this is not a file',
    remedies: [step('specify the path of a file')],
  },
  unfinished: {
    code: 'QD-6212',
    exit: exitCodes.input,
    what: 'the download of a file is not complete: its progress file is still there',
    remedies: [
      step(
        'finish it (run the same download again); if the file is complete, delete the progress file',
      ),
    ],
  },
  damagedDownload: {
    code: 'QD-6213',
    exit: exitCodes.input,
    what: 'a file that hf download has stored is damaged',
    remedies: [
      inTerminal(
        'download it again with hf download --force-download; if you have changed it on purpose, run touch on it',
      ),
      remedies.download,
    ],
  },
} as const satisfies Record<string, FaultKind>;
