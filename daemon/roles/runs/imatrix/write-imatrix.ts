/**
 * Writes an importance matrix to a file, completely or not at all.
 *
 *   ImportanceMatrix ──▶ bytes ──▶ <file>.part ──▶ <file>
 */

import type { EventOf } from '../../../../proto/events/events.ts';
import { FaultError } from '../../../../proto/fault.ts';
import type { Calibration } from '../../../core/calibration/chunks.ts';
import { hex } from '../../../core/ids/unit-id.ts';
import { imatrixPieces } from '../../../core/importance/encode-imatrix.ts';
import type { ImportanceIndex } from '../../../core/importance/entries.ts';
import { imatrixOfOutput } from '../../../core/importance/importance-keys.ts';
import {
  hasSigned,
  type ImportanceMatrix,
  type MatrixEntry,
} from '../../../core/importance/importance-matrix.ts';
import { mergeMatrices } from '../../../core/importance/merge-files.ts';
import { hideNames, isHidden } from '../../../core/importance/text-names.ts';
import { outputTensor } from '../../../core/models/categories.ts';
import type { OutputDirectory, RunningDigest } from '../../../ports/index.ts';
import type { ImportancePorts } from '../../inputs/open-imatrix.ts';
import { readMatrix, withMatrix } from '../../inputs/read-imatrix.ts';
import { readHeader } from '../../outputs/find-previous.ts';
import { outputFaults } from '../../shared/faults.ts';

export interface ImatrixPlace {
  readonly directory: string;
  readonly file: string;
  readonly format: 'gguf' | 'dat';
  /** What happens if another matrix has this name. To keep both, the new one gets its digest as a suffix. */
  readonly onConflict: 'refuse' | 'replace' | 'keep-both';
}

// Enough to tell the matrices of one folder apart.
const SUFFIX_DIGITS = 8;

interface WritePorts extends Pick<ImportancePorts, 'openFile'> {
  readonly openOutputs: (directory: string) => Promise<OutputDirectory>;
  readonly startDigest: () => RunningDigest;
}

/**
 * Leaves the file unchanged if it already has the same matrix. Replaces one that differs only in the names of
 * the texts, or in having an entry for the output matrix.
 * @param measuredAt when an earlier run has measured it
 * @throws FaultError if another file has this name and conflicts are refused
 */
export async function writeImatrix(
  matrix: ImportanceMatrix,
  { directory: outDir, file: wanted, format, onConflict }: ImatrixPlace,
  { openOutputs, openFile, startDigest }: WritePorts,
  measuredAt?: Date,
): Promise<EventOf<'imatrix'>> {
  const pieces = imatrixPieces(matrix, format);
  const { bytes, sha256 } = digestOf(pieces, startDigest());
  const directory = await openOutputs(outDir);
  let name = wanted;
  try {
    let found = await existingDigest(directory, name, bytes);
    if (found !== undefined && found !== sha256 && onConflict !== 'replace') {
      const there = await asThere(matrix, { path: `${outDir}/${name}`, file: name }, openFile);
      const isSame =
        there && digestOf(imatrixPieces(there, format), startDigest()).sha256 === found;
      if (!isSame) {
        if (onConflict === 'refuse') throw new FaultError(outputFaults.otherPlan, { file: name });
        name = wanted.replace(/\.gguf$/, `-${sha256.slice(0, SUFFIX_DIGITS)}.gguf`);
        found = await existingDigest(directory, name, bytes);
      }
    }
    if (found !== sha256) {
      const file = await directory.open(name, bytes, { overwrite: true });
      await file.restart(new TextEncoder().encode(sha256), new Uint8Array(0));
      let offset = 0;
      for (const piece of pieces) {
        await file.write(offset, piece);
        offset += piece.length;
      }
      await file.commit(new Uint8Array(0));
      await file.seal();
      await file.close();
    }
  } finally {
    await directory.close();
  }
  const { entries, chunkCount: chunks } = matrix;
  const path = `${outDir}/${name}`;
  return {
    type: 'imatrix',
    path,
    sha256,
    entries: entries.length,
    chunks,
    bytes,
    form: format === 'gguf' && hasSigned(matrix) ? 2 : undefined,
    measuredAt: measuredAt?.toISOString(),
  };
}

/** Undefined if no finished file has this name. */
async function existingDigest(
  directory: OutputDirectory,
  name: string,
  bytes: number,
): Promise<string | undefined> {
  const file = await directory.open(name, bytes, { overwrite: false });
  try {
    return file.state === 'sealed' || file.state === 'foreign' ? await file.digest() : undefined;
  } finally {
    await file.close();
  }
}

function digestOf(pieces: Iterable<Uint8Array>, digest: RunningDigest) {
  let bytes = 0;
  for (const piece of pieces) {
    digest.update(piece);
    bytes += piece.length;
  }
  return { bytes, sha256: hex(digest.digest()) };
}

/** The matrix with the file's texts and entry for the output matrix; undefined if the file is not an imatrix. */
async function asThere(
  matrix: ImportanceMatrix,
  at: { readonly path: string; readonly file: string },
  openFile: WritePorts['openFile'],
): Promise<ImportanceMatrix | undefined> {
  try {
    const { datasets, entries: all } = mergeMatrices([await readMatrix(openFile, at)]);
    const isOutput = ({ name }: MatrixEntry): boolean => name === outputTensor;
    const others = matrix.entries.filter((entry) => !isOutput(entry));
    const isInBoth = all.some(isOutput) && others.length < matrix.entries.length;
    const entries = isInBoth ? matrix.entries : [...others, ...all.filter(isOutput)];
    return { ...matrix, datasets, entries };
  } catch (error) {
    if (error instanceof FaultError) return undefined;
    throw error;
  }
}

/**
 * Refuses before the measurement what `writeImatrix` would refuse after it.
 * @throws FaultError if the existing file certainly differs, or a fault of the disk
 */
export async function checkImatrixPlace(
  { directory: outDir, file, onConflict }: Omit<ImatrixPlace, 'format'>,
  calibration: Calibration,
  { openOutputs, openFile }: Pick<WritePorts, 'openOutputs'> & Pick<ImportancePorts, 'openFile'>,
): Promise<void> {
  const directory = await openOutputs(outDir);
  try {
    const there = await directory.open(file, 0, { overwrite: false });
    await there.close();
    if (onConflict !== 'refuse' || there.state === 'new' || there.state === 'partial') return;
    const at = { path: `${outDir}/${file}`, file };
    const index = await withMatrix(openFile, at, async (matrix) => matrix.index);
    requireCalibration(file, index, calibration);
  } finally {
    await directory.close();
  }
}

/**
 * Refuses before the measurement if one of these files was made with another calibration.
 * @throws FaultError otherPlan
 */
export async function checkCalibratedOutputs(
  outDir: string,
  files: readonly string[],
  calibration: Calibration,
  { openOutputs }: Pick<WritePorts, 'openOutputs'>,
): Promise<void> {
  const directory = await openOutputs(outDir);
  try {
    for (const file of files) {
      const there = await directory.open(file, 0, { overwrite: false });
      const reading = there.state === 'new' ? Promise.resolve(undefined) : readHeader(there, file);
      const header = await reading.finally(() => there.close());
      const index = header && imatrixOfOutput(header.gguf.metadata);
      if (index !== undefined) requireCalibration(file, index, calibration);
    }
  } finally {
    await directory.close();
  }
}

type Covered = Pick<ImportanceIndex, 'datasets' | 'chunks'>;

/** @throws FaultError otherPlan */
function requireCalibration(file: string, found: Covered, calibration: Calibration): void {
  if (mayBeOf(calibration, found)) return;
  const { chunks, datasets } = calibration;
  // The log keeps this, and the file may name a private text.
  const [text] = hideNames(found.datasets);
  const why = `it covers ${found.chunks} chunks of ${text}, but this run uses ${chunks.length} of ${datasets[0]}`;
  throw new FaultError(outputFaults.otherPlan, { file, why });
}

/** Judged by the texts that the file names; whether it names them does not count. */
function mayBeOf({ chunks, reserve, datasets }: Calibration, found: Covered): boolean {
  // Chunks of the reserve may have been added.
  const isMore = reserve.length > 0 && found.chunks > chunks.length;
  const [there = '', wanted = ''] = [found.datasets[0], datasets[0]];
  const isSameText = there === wanted || isHidden(there) !== isHidden(wanted);
  return isSameText && (found.chunks === chunks.length || isMore);
}
