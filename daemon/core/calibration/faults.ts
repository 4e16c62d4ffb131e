/** Faults of a calibration: QD-84xx. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const calibrationFaults = {
  fileMissing: {
    code: 'QD-8401',
    exit: exitCodes.input,
    what: 'a calibration file cannot be opened',
    remedies: [step('check the path; it must be a regular file, not a pipe or a directory')],
  },
  fileEmpty: {
    code: 'QD-8402',
    exit: exitCodes.input,
    what: 'a calibration file is empty',
    remedies: [step('use a file that contains text')],
  },
  fileTooLarge: {
    code: 'QD-8403',
    exit: exitCodes.input,
    what: 'a calibration file is too large',
    remedies: [step('use part of it: head -c 8M FILE > part.txt')],
  },
  notUtf8: {
    code: 'QD-8404',
    exit: exitCodes.input,
    what: 'a calibration file is not UTF-8 or UTF-16 text',
    remedies: [step('convert it: iconv -f ITS_ENCODING -t UTF-8 FILE > text.txt')],
  },
  binary: {
    code: 'QD-8405',
    exit: exitCodes.input,
    what: 'a calibration file contains a NUL byte, so it is not text',
    remedies: [
      step(
        'give plain text; convert UTF-16 without a byte order mark with iconv -f UTF-16LE -t UTF-8 FILE > text.txt',
      ),
    ],
  },
  tooShort: {
    code: 'QD-8406',
    exit: exitCodes.input,
    what: 'a calibration file has too few tokens',
    remedies: [inTerminal('give a longer text, or shorter chunks with --ctx'), remedies.options],
  },
  nothingLeft: {
    code: 'QD-8407',
    exit: exitCodes.usage,
    what: '--from-chunk leaves fewer than two chunks',
    remedies: [inTerminal('lower --from-chunk, or give a longer text'), remedies.options],
    isAboutOptions: true,
  },
  noTemplate: {
    code: 'QD-8408',
    exit: exitCodes.input,
    what: '--chat needs a chat template, and SOURCE has none',
    remedies: [
      inTerminal('remove --chat: base models are calibrated on plain text'),
      remedies.options,
    ],
    isAboutOptions: true,
  },
  badMessages: {
    code: 'QD-8409',
    exit: exitCodes.input,
    what: 'a line is not a conversation in a known format',
    remedies: [
      inTerminal(
        'a sample is {"messages":[{"role":"user","content":"..."}]}; docs/calibration.md lists other formats. With --calibration, --no-chat reads the file as plain text',
      ),
      remedies.options,
    ],
  },
  noSamples: {
    code: 'QD-8410',
    exit: exitCodes.input,
    what: 'a calibration file has no samples',
    remedies: [
      step('give lines of messages (.jsonl), or text with empty lines between the samples'),
    ],
  },
  vocabulary: {
    code: 'QD-8411',
    exit: exitCodes.input,
    what: 'this version cannot tokenize text for this model',
    remedies: [
      inTerminal('compute the imatrix with llama-imatrix and pass it with --imatrix'),
      remedies.quickFile,
    ],
  },
  noText: {
    code: 'QD-8412',
    exit: exitCodes.usage,
    what: 'no calibration text was given, or the default text was combined with others',
    remedies: [
      inTerminal('give files, --calibration FILE[,FILE...], or --calibration default alone'),
      remedies.options,
    ],
  },
  twoMatrices: {
    code: 'QD-8413',
    exit: exitCodes.usage,
    what: '--imatrix and --calibration cannot be combined',
    remedies: [inTerminal('remove --imatrix or --calibration'), remedies.options],
    isAboutOptions: true,
  },
  nothingToMake: {
    code: 'QD-8414',
    exit: exitCodes.usage,
    what: 'neither a calibration text nor an importance matrix is given',
    remedies: [inTerminal('add --calibration FILE or --in-file FILE'), remedies.options],
  },
  noDataSet: {
    code: 'QD-8417',
    exit: exitCodes.input,
    what: 'the file looks like a data set, but no texts or conversations were found in it',
    remedies: [
      inTerminal(
        'correct the file; or, to use it as plain text with all its markup, add --no-chat or rename it to NAME.txt',
      ),
      remedies.options,
    ],
  },
  badTable: {
    code: 'QD-8416',
    exit: exitCodes.input,
    what: 'a CSV or Parquet file cannot be read',
    remedies: [step('download it again, or export its text as JSON lines: {"text":"..."}')],
  },
} as const satisfies Record<string, FaultKind>;
