/** System calls on the files of a source, with their errors turned into faults. */

import type { BigIntStats } from 'node:fs';
import { type FileHandle, stat } from 'node:fs/promises';
import { type FaultDetail, FaultError, type FaultKind } from '../../../../proto/fault.ts';
import { remedies, step } from '../../../../proto/remedy.ts';
import {
  codeOf,
  systemFault,
  systemFaults,
  systemMessage,
} from '../../../../proto/system-faults.ts';
import { fill } from '../file-access.ts';
import { sourceFaults } from './source-faults.ts';

interface ReadPlace {
  readonly file: string;
  readonly offset: number;
  readonly into: Uint8Array;
  readonly signal: AbortSignal | undefined;
}

const GONE: FaultDetail = {
  why: 'it was moved or deleted, or its drive was unplugged',
  remedies: [step('put it back'), remedies.retry],
};

export async function readFully(
  handle: FileHandle,
  { file, offset, into, signal }: ReadPlace,
): Promise<void> {
  const end = offset + (await fill(handle, offset, into, signal));
  if (end < offset + into.length) throw shorter(file, offset + into.length, end);
}

export function shorter(file: string, wanted: number, bytes: number): FaultError {
  const why = `it ends at byte ${bytes}, expected at least ${wanted}`;
  return new FaultError(sourceFaults.fileShorter, { file, why });
}

/** Follows links. `absent` is the fault if nothing is there. */
export async function statOf(path: string, file: string, absent: FaultKind): Promise<BigIntStats> {
  try {
    return await stat(path, { bigint: true });
  } catch (error) {
    const code = codeOf(error);
    const isAbsent = code === 'ENOENT' || code === 'ELOOP' || code === 'ENOTDIR';
    if (isAbsent && absent === sourceFaults.sourceChanged)
      throw new FaultError(absent, { file, ...GONE }, { cause: error });
    const kind = isAbsent ? absent : sourceFaults.readFailed;
    // The fault itself says that the file is missing.
    const why = code === 'ENOENT' ? undefined : systemMessage(error);
    throw new FaultError(kind, { file, why }, { cause: error });
  }
}

/** Turns the system's errors for a file into faults; everything else passes unchanged. */
export async function faultsOf<Result>(
  file: string,
  action: () => Promise<Result>,
): Promise<Result> {
  try {
    return await action();
  } catch (error) {
    const code = codeOf(error);
    if (code === 'ENOENT') throw new FaultError(sourceFaults.sourceChanged, { file, ...GONE });
    if (!/^E[A-Z0-9]+$/.test(code)) throw error;
    const known = systemFault(error, { file });
    // This fault is about the process, not about SOURCE.
    if (known?.kind === systemFaults.tooManyFiles) throw known;
    const detail = { file, why: code, hint: known?.detail.hint };
    throw new FaultError(sourceFaults.readFailed, detail, { cause: error });
  }
}
