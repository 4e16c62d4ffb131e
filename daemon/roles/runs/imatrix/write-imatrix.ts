/**
 * Writes an importance matrix to a file, completely or not at all.
 *
 *   ImportanceMatrix ──▶ bytes ──▶ <file>.part ──▶ <file>
 */

import type { EventOf } from '../../../../proto/events/events.ts';
import { FaultError } from '../../../../proto/fault.ts';
import { imatrixPieces } from '../../../core/importance/encode-imatrix.ts';
import {
  hasSigned,
  type ImportanceMatrix,
  type MatrixEntry,
} from '../../../core/importance/importance-matrix.ts';
import { isJoined, withJoinedEntries } from '../../../core/importance/joined-entries.ts';
import { mergeMatrices } from '../../../core/importance/merge-files.ts';
import { outputTensor } from '../../../core/models/categories.ts';
import type { OutputDirectory, RunningDigest } from '../../../ports/index.ts';
import type { ImportancePorts } from '../../inputs/open-imatrix.ts';
import { readMatrix } from '../../inputs/read-imatrix.ts';
import { outputFaults } from '../../shared/faults.ts';

export interface ImatrixPlace {
  readonly directory: string;
  readonly file: string;
  readonly format: 'gguf' | 'dat';
  /** What happens if another matrix has this name. To keep both, the new one gets its digest as a suffix. */
  readonly onConflict: 'refuse' | 'replace' | 'keep-both';
  /** Whether even an equivalent matrix counts as another one. */
  readonly keepExisting?: boolean | undefined;
}

// Enough to tell the matrices of one folder apart.
const SUFFIX_DIGITS = 8;

interface WritePorts extends Pick<ImportancePorts, 'openFile'> {
  readonly openOutputs: (directory: string) => Promise<OutputDirectory>;
  readonly startDigest: () => RunningDigest;
}

/**
 * Leaves the file unchanged if it already has the same matrix. Replaces one of quantd's own that differs only in the
 * names of the texts, in having entries for the output matrix or joined tensors, or in lacking the signed sums.
 * @param measuredAt when an earlier run has measured it
 * @throws FaultError if another file has this name and conflicts are refused
 */
export async function writeImatrix(
  given: ImportanceMatrix,
  place: ImatrixPlace,
  ports: WritePorts,
  measuredAt?: Date,
): Promise<EventOf<'imatrix'>> {
  const { directory: outDir, format } = place;
  const matrix = { ...given, entries: withJoinedEntries(given.entries) };
  const pieces = imatrixPieces(matrix, format);
  const { bytes, sha256 } = digestOf(pieces, ports.startDigest());
  const directory = await ports.openOutputs(outDir);
  let name: string;
  try {
    name = await chooseName({ matrix, sha256 }, place, directory, ports);
    if ((await findExisting(directory, name))?.sha256 !== sha256) {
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

/** The name under which the matrix may be written, or is there already. */
async function chooseName(
  { matrix, sha256 }: { readonly matrix: ImportanceMatrix; readonly sha256: string },
  place: ImatrixPlace,
  directory: OutputDirectory,
  ports: WritePorts,
): Promise<string> {
  const { file, format, onConflict, keepExisting } = place;
  const found = onConflict === 'replace' ? undefined : await findExisting(directory, file);
  if (found === undefined || found.sha256 === sha256) return file;
  if (found.foreign === undefined && !keepExisting) {
    const at = { path: `${place.directory}/${file}`, file };
    const there = await asThere(matrix, at, ports.openFile);
    const equivalent = there && digestOf(imatrixPieces(there, format), ports.startDigest());
    if (equivalent?.sha256 === found.sha256) return file;
  }
  if (onConflict === 'keep-both') {
    const beside = file.replace(/\.gguf$/, `-${sha256.slice(0, SUFFIX_DIGITS)}.gguf`);
    return await chooseName(
      { matrix, sha256 },
      { ...place, file: beside, onConflict: 'refuse' },
      directory,
      ports,
    );
  }
  if (found.foreign === undefined) throw new FaultError(outputFaults.otherPlan, { file });
  throw new FaultError(outputFaults.foreignFile, { file: found.foreign });
}

interface ExistingMatrix {
  /** Undefined if the only file is another program's part. */
  readonly sha256: string | undefined;
  /** The name of a file that is not quantd's, and that a new matrix would replace. */
  readonly foreign: string | undefined;
}

/** Undefined if the name is free, or has only an unfinished file of quantd's. */
async function findExisting(
  directory: OutputDirectory,
  name: string,
): Promise<ExistingMatrix | undefined> {
  const file = await directory.open(name, 0, { overwrite: false });
  try {
    const { state, foreignPart } = file;
    if (state === 'new' || state === 'partial') return undefined;
    const sha256 =
      state === 'foreign' && foreignPart !== undefined ? undefined : await file.digest();
    return { sha256, foreign: foreignPart ?? (state === 'foreign' ? name : undefined) };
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
  return { bytes, sha256: digest.digest().toHex() };
}

/** The matrix with the file's form, texts and entry for the output matrix; undefined if the file is not an imatrix. */
async function asThere(
  matrix: ImportanceMatrix,
  at: { readonly path: string; readonly file: string },
  openFile: WritePorts['openFile'],
): Promise<ImportanceMatrix | undefined> {
  try {
    const { datasets, entries: all } = mergeMatrices([await readMatrix(openFile, at)]);
    const isOutput = ({ name }: MatrixEntry): boolean => name === outputTensor;
    const hasJoined = all.some(({ name }) => isJoined(name));
    const own = matrix.entries.filter(({ name }) => hasJoined || !isJoined(name));
    const others = own.filter((entry) => !isOutput(entry));
    const isInBoth = all.some(isOutput) && others.length < own.length;
    const entries = isInBoth ? own : [...others, ...all.filter(isOutput)];
    if (hasSigned({ entries: all })) return { ...matrix, datasets, entries };
    return { ...matrix, datasets, entries: entries.map(({ signed, ...entry }) => entry) };
  } catch (error) {
    if (error instanceof FaultError) return undefined;
    throw error;
  }
}
