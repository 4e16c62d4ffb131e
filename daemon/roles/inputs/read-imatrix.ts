/**
 * Reads the index and values of an imatrix file, in either format.
 *
 *   path ──▶ openMatrix ──▶ index (importance/gguf-entries.ts, dat-entries.ts) and numbers by range
 *        ──▶ readMatrix ──▶ all of it, to be merged (core/importance/merge-files.ts)
 *
 * Values are read by offset, so reading a few entries takes little memory.
 */

import {
  COUNT_BYTES,
  HEAD_BYTES_MAX,
  readEntryCount,
  readEntryHead,
  readTail,
  TAIL_BYTES_MAX,
} from '../../core/importance/dat-entries.ts';
import {
  checkEntryName,
  type ImportanceEntry,
  type ImportanceIndex,
  type NumberRange,
} from '../../core/importance/entries.ts';
import { importanceFaults } from '../../core/importance/faults.ts';
import { indexGguf } from '../../core/importance/gguf-entries.ts';
import type { MatrixFile } from '../../core/importance/merge-files.ts';
import { readNumbers } from '../../core/importance/weights.ts';
import { readGguf } from './inspect.ts';
import { type FileReader, readBytes } from './read-file.ts';
import { type OpenFile, openGiven } from './read-given-file.ts';

/** An open file with its index. */
interface OpenMatrix {
  readonly index: ImportanceIndex;
  numbers(range: NumberRange): Promise<Float32Array>;
  /** The divisor for the sums of an entry, as `weightsOf` takes it. */
  divisor(entry: ImportanceEntry): Promise<Float32Array | number>;
}

/**
 * Opens a file for as long as `use` runs.
 * @param file its name for the user, in faults
 * @throws FaultError QD-43xx, and QD-31xx for a damaged GGUF
 */
export async function withMatrix<T>(
  openFile: OpenFile,
  { path, file }: { readonly path: string; readonly file: string },
  use: (matrix: OpenMatrix) => Promise<T>,
): Promise<T> {
  const reader = await openGiven({ path, given: file, faults: importanceFaults }, openFile);
  try {
    const index = await readIndex(reader, file);
    const numbers = async ({ offset, count }: NumberRange): Promise<Float32Array> => {
      const bytes = new Uint8Array(4 * count);
      await reader.read(offset, bytes);
      return readNumbers(bytes);
    };
    const divisor = async ({ divisor }: ImportanceEntry): Promise<Float32Array | number> =>
      divisor.kind === 'calls' ? divisor.calls : await numbers(divisor.range);
    return await use({ index, numbers, divisor });
  } finally {
    await reader.close();
  }
}

/**
 * A whole file, for merging.
 * @throws FaultError QD-43xx, and QD-31xx for a damaged GGUF
 */
export async function readMatrix(
  openFile: OpenFile,
  at: { readonly path: string; readonly file: string },
): Promise<MatrixFile> {
  return await withMatrix(openFile, at, async ({ index, numbers, divisor }) => {
    const { datasets, chunks, chunkSize } = index;
    const entries: MatrixFile['entries'][number][] = [];
    for (const entry of index.entries) {
      const { name, sums } = entry;
      const signed = entry.signed && (await numbers(entry.signed));
      entries.push({ name, sums: await numbers(sums), signed, divisor: await divisor(entry) });
    }
    return { file: at.file, entries, datasets, chunks, chunkSize };
  });
}

async function readIndex(reader: FileReader, file: string): Promise<ImportanceIndex> {
  const magic = await readBytes(reader, 0, COUNT_BYTES);
  // Read as an entry count, this magic would be more than a billion.
  if (String.fromCharCode(...magic) === 'GGUF')
    return indexGguf(file, await readGguf(reader, file));
  return await readDatIndex(reader, file);
}

async function readDatIndex(reader: FileReader, file: string): Promise<ImportanceIndex> {
  const dat = { file, fileBytes: reader.bytes };
  const count = readEntryCount(dat, await readBytes(reader, 0, COUNT_BYTES));
  const entries: ImportanceEntry[] = [];
  const seen = new Set<string>();
  let offset = COUNT_BYTES;
  for (let i = 0; i < count; i++) {
    const head = await readBytes(reader, offset, HEAD_BYTES_MAX);
    const { entry, end } = readEntryHead(dat, offset, head);
    checkEntryName(file, entry.name, seen);
    entries.push(entry);
    offset = end;
  }
  const tail = readTail(dat, offset, await readBytes(reader, offset, TAIL_BYTES_MAX));
  return { entries, ...tail };
}
