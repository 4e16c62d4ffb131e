/** The fault for a source that changes during a run. Adapters raise it, and roles react to it. */

import { exitCodes, FaultError, type FaultKind } from './fault.ts';
import { inTerminal, remedies, step } from './remedy.ts';

export const sourceChanged: FaultKind = {
  code: 'QD-6208',
  exit: exitCodes.input,
  what: 'a file of the model changed or disappeared while it was in use',
  remedies: [
    inTerminal(
      'let the download or the copy finish, then run the command again; add --overwrite if files were already finished from other weights',
    ),
    step('let the download or the copy finish'),
    remedies.retry,
  ],
};

/** The file was modified or replaced. A missing file has the same code, but its drive may only be unplugged. */
export class SourceModified extends FaultError {
  constructor(file: string) {
    super(sourceChanged, { file });
  }
}

/** The file has new times, so it may have had other bytes while they were in use. The run resumes, which checks it again. */
export class SourceTouched extends FaultError {
  constructor(file: string) {
    super(sourceChanged, { file });
  }
}

export function isSourceChanged(error: unknown): error is FaultError {
  return error instanceof FaultError && error.kind === sourceChanged;
}

/** A download is checked by the hub's adapter, and a streamed one by the run. */
export const digestMismatch = {
  code: 'QD-2514',
  exit: exitCodes.mismatch,
  what: 'a downloaded file does not match the repository; it was deleted',
  remedies: [
    inTerminal('run the same command again: it downloads this file again'),
    remedies.retry,
  ],
} as const satisfies FaultKind;

export function differsFromEarlier(range: {
  readonly file: string;
  readonly offset: number;
  readonly bytes: number;
}): FaultError {
  const why = `two downloads of the ${range.bytes} bytes at ${range.offset} differ`;
  return new FaultError(digestMismatch, { file: range.file, why });
}
