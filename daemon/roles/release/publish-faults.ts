/** Faults of publishing a folder: QD-63xx. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';

export const publishFaults = {
  notConfirmed: {
    code: 'QD-6301',
    exit: exitCodes.usage,
    what: 'nothing was sent',
    remedies: [inTerminal('add --yes to upload the listed files, or --dry-run to only list them')],
  },
  unfinished: {
    code: 'QD-6302',
    exit: exitCodes.input,
    what: 'the folder is not finished',
    remedies: [
      inTerminal('wait for its run to finish, or resume it with the command that started it'),
    ],
  },
  badCard: {
    code: 'QD-6303',
    exit: exitCodes.input,
    what: 'the metadata of the model card is invalid',
    remedies: [step('fix the YAML front matter of README.md')],
  },
  empty: {
    code: 'QD-6304',
    exit: exitCodes.input,
    what: 'the folder contains nothing to publish',
    remedies: [
      inTerminal('pass a folder created by quantd release, or name the files with --add FILE'),
    ],
  },
  notRegular: {
    code: 'QD-6305',
    exit: exitCodes.input,
    what: 'the folder contains a link or a special file',
    remedies: [step('replace it with the file itself, or remove it')],
  },
  otherSums: {
    code: 'QD-6306',
    exit: exitCodes.mismatch,
    what: 'a file does not match the checksums of the release',
    remedies: [inTerminal('run quantd verify FOLDER to list all differences')],
  },
  noToken: {
    code: 'QD-6307',
    exit: exitCodes.usage,
    what: 'publishing needs a token',
    remedies: [
      inTerminal(
        'set HF_TOKEN, or use --hub-token-file FILE; hf auth login works only for huggingface.co',
      ),
    ],
  },
  privateText: {
    code: 'QD-6309',
    exit: exitCodes.input,
    what: 'the folder contains or names a calibration text that may be private',
    remedies: [inTerminal('add --share-calibration to upload it anyway')],
  },
  notReceived: {
    code: 'QD-6308',
    exit: exitCodes.mismatch,
    what: 'the repository does not list a file as it was sent',
    remedies: [inTerminal('run the same command again to upload the files that differ')],
  },
  otherVisibility: {
    code: 'QD-6310',
    exit: exitCodes.input,
    what: 'the repository does not have the requested visibility',
    remedies: [inTerminal('change it in its settings on the hub, or choose another --repo')],
  },
  foreignFiles: {
    code: 'QD-6311',
    exit: exitCodes.usage,
    what: 'the upload would replace files that quantd did not upload, or that were edited since',
    remedies: [
      inTerminal('choose another --repo, or save what you need of them and add --overwrite'),
    ],
  },
  changed: {
    code: 'QD-6312',
    exit: exitCodes.mismatch,
    what: 'a file changed while it was being published',
    remedies: [
      inTerminal('wait until no program writes to the folder, then run the same command again'),
    ],
  },
  badAddition: {
    code: 'QD-6313',
    exit: exitCodes.usage,
    what: 'a file of --add cannot be published',
    remedies: [inTerminal('copy the file into the release folder, and give --add its name there')],
    isAboutOptions: true,
  },
  dropsTypes: {
    code: 'QD-6314',
    exit: exitCodes.usage,
    what: 'the repository has types that this release lacks, and they would leave its card',
    remedies: [
      inTerminal(
        'to add types there, use quantd update ORG/NAME --add TYPE; to delete the others, add --prune',
      ),
    ],
  },
  noRepository: {
    code: 'QD-6315',
    exit: exitCodes.input,
    what: 'there is neither a folder nor a visible repository of this name',
    remedies: [inTerminal('check the name; a private repository needs HF_TOKEN')],
  },
  otherHub: {
    code: 'QD-6316',
    exit: exitCodes.usage,
    what: 'the release was published on another hub',
    remedies: [inTerminal('name that hub with --hub-url')],
  },
  unnamed: {
    code: 'QD-6317',
    exit: exitCodes.usage,
    what: 'the folder has not been published yet, so it needs a repository',
    remedies: [inTerminal('add --repo org/name')],
  },
  privateSource: {
    code: 'QD-6318',
    exit: exitCodes.usage,
    what: 'the repository is public, but the model is local, private or gated',
    remedies: [inTerminal('add --public if everybody may have it, or choose a private repository')],
  },
  hostNames: {
    code: 'QD-6319',
    exit: exitCodes.input,
    what: 'the lockfile names the machines that have made the release, and the repository is public',
    remedies: [inTerminal('to number them instead, repeat the quantd release command')],
  },
} as const satisfies Record<string, FaultKind>;
