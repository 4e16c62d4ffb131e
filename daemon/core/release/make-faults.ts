/** Faults of a request to make a release: QD-66xx. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';

export const makeFaults = {
  fileName: {
    code: 'QD-6602',
    exit: exitCodes.usage,
    what: 'a file has a name that a release cannot contain',
    remedies: [
      step('rename it to letters, digits, dots, dashes and underscores; no two may be the same'),
    ],
  },
  changed: {
    code: 'QD-6603',
    exit: exitCodes.mismatch,
    what: 'a file was changed while the release was made',
    remedies: [inTerminal('leave it alone and run the same command again')],
  },
  fileTooLarge: {
    code: 'QD-6605',
    exit: exitCodes.usage,
    what: 'a given file is too large for a release',
    remedies: [step('a release holds texts of up to 64 MiB and a matrix of up to 2 GiB')],
  },
  cardMissing: {
    code: 'QD-6606',
    exit: exitCodes.input,
    what: 'the file of --card cannot be read',
    remedies: [step('give a Markdown file with your own description of the model')],
    isAboutOptions: true,
  },
  cardTooLarge: {
    code: 'QD-6607',
    exit: exitCodes.input,
    what: 'a model card is larger than 4 MiB',
    remedies: [step('move its images into separate files')],
  },
  cardEncoding: {
    code: 'QD-6608',
    exit: exitCodes.input,
    what: 'a model card is not text in UTF-8 or UTF-16',
    remedies: [step('save it as plain Markdown in UTF-8')],
  },
  otherOptions: {
    code: 'QD-6609',
    exit: exitCodes.usage,
    what: 'the folder has a release with other options',
    remedies: [
      inTerminal(
        '--overwrite rebuilds all its types with your options, --replace-types drops them; to add types, repeat its own',
      ),
    ],
  },
  keptHead: {
    code: 'QD-6610',
    exit: exitCodes.input,
    what: 'the MTP head in the folder cannot stay in the release',
    remedies: [
      inTerminal(
        'delete it or move it away; then --mtp HEAD makes a new one, and without that the release has none',
      ),
    ],
  },
  badCard: {
    code: 'QD-6604',
    exit: exitCodes.input,
    what: "the front matter of the source's README.md cannot be read",
    remedies: [step('it is YAML between two lines of three dashes: fix it, or move the file away')],
  },
} as const satisfies Record<string, FaultKind>;
