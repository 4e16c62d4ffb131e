/** Recognizes a `checkpoint-N` that a trainer did not finish saving, and finds the latest one that it did. */

import { shellWord } from '../../../proto/encoding/escape.ts';
import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import { checkpointFaults as faults } from '../../core/checkpoint/faults.ts';
import type { Source } from '../../ports/index.ts';
import { type Open, openIfPresent } from './loose-files.ts';

const STEP_FOLDER = /^(.*[\\/])checkpoint-\d+$/;
const INCOMPLETE: readonly FaultKind[] = [
  faults.tensorFileTooShort,
  faults.headerLengthWrong,
  faults.tensorFileShorter,
  faults.shardMissing,
  faults.pytorchDamaged,
];
// A full disk may spoil a few saves in a row.
const TRIED_MAX = 8;

/** @throws FaultError if the headers of the folder's weights cannot be read */
type ReadHeaders = (source: Source, path: string) => Promise<unknown>;

/** @throws FaultError if the weights are incomplete, with a hint for a training run instead of a download */
export async function checkSaveFinished(
  source: Source,
  path: string,
  open: Open,
  readHeaders: ReadHeaders,
): Promise<void> {
  const [, parent] = STEP_FOLDER.exec(path) ?? [];
  if (parent === undefined) return;
  const error = await catchFault(readHeaders(source, path));
  if (error === undefined || !INCOMPLETE.includes(error.kind)) return;
  const complete = await findComplete(parent, open, readHeaders);
  const advice =
    complete === undefined
      ? 'wait for it, or pass an earlier one'
      : `repeat the command with the last complete one: ${shellWord(complete)}`;
  throw new FaultError(error.kind, {
    ...error.detail,
    hint: `the trainer has not finished saving this checkpoint; ${advice}`,
  });
}

async function findComplete(
  parent: string,
  open: Open,
  readHeaders: ReadHeaders,
): Promise<string | undefined> {
  const entries = (await (await openIfPresent(parent, open))?.list()) ?? [];
  const steps = new Set(entries.flatMap(({ file }) => /^checkpoint-(\d+)\//.exec(file)?.[1] ?? []));
  for (const step of [...steps].sort((a, b) => Number(b) - Number(a)).slice(0, TRIED_MAX)) {
    const path = `${parent}checkpoint-${step}`;
    const error = await catchFault(open(path).then((source) => readHeaders(source, path)));
    if (error === undefined) return path;
  }
  return undefined;
}

async function catchFault(work: Promise<unknown>): Promise<FaultError | undefined> {
  try {
    await work;
    return undefined;
  } catch (error) {
    if (error instanceof FaultError) return error;
    throw error;
  }
}
