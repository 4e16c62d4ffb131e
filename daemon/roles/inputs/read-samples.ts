/** Reads the samples of a data set in JSON, CSV or Parquet without holding the whole file in memory. */

import { FaultError } from '../../../proto/fault.ts';
import { isSampleColumn } from '../../core/calibration/conversation.ts';
import { calibrationFaults as faults } from '../../core/calibration/faults.ts';
import {
  type Sample,
  type SampleFormat,
  SampleReader,
  samplesOfRow,
} from '../../core/calibration/samples.ts';
import { CALIBRATION_BYTES_MAX } from '../../core/calibration/text.ts';
import type { Table, TableRow } from '../../ports/index.ts';
import { type FileReader, readBytes } from './read-file.ts';

export type ReadTable = (table: Table) => AsyncIterable<TableRow>;

interface DataSet {
  /** The path as the user typed it. */
  readonly file: string;
  readonly format: SampleFormat;
  readonly reader: FileReader;
  readonly readTable: ReadTable;
  readonly signal: AbortSignal | undefined;
}

// A few hundred conversations, which take milliseconds to parse.
const BLOCK_BYTES = 1024 * 1024;

/** @throws FaultError QD-8409, QD-8410 */
export async function* jsonSamples(
  file: string,
  reader: FileReader,
  signal?: AbortSignal,
): AsyncGenerator<Sample> {
  const samples = new SampleReader(file);
  for (let at = 0; at < reader.bytes; at += BLOCK_BYTES) {
    signal?.throwIfAborted();
    yield* samples.push(await readBytes(reader, at, BLOCK_BYTES));
  }
  samples.end();
}

/** @throws FaultError QD-8404, QD-8409, QD-8410, QD-8416 */
export async function* samplesIn(dataSet: DataSet): AsyncGenerator<Sample> {
  const { file, format, reader, readTable, signal } = dataSet;
  if (format.name === 'JSON') return yield* jsonSamples(file, reader, signal);
  const read = (offset: number, bytes: number) => readBytes(reader, offset, bytes);
  const table = { format, file, faults, bytes: reader.bytes, read, isWanted: isSampleColumn };
  let rows = 0;
  for await (const row of readTable(table)) {
    signal?.throwIfAborted();
    yield* samplesOfRow(file, row, ++rows);
  }
  if (rows === 0) throw new FaultError(faults.noSamples, { file });
}

export interface FirstSample {
  readonly sample?: Sample;
  /** Why a file that is named like a data set can only be read as plain text. */
  readonly whyNot?: string;
}

/** Finds out whether a file is a data set, if the user has not said. */
export async function firstSample(file: string, dataSet?: DataSet): Promise<FirstSample> {
  // Prose can begin like a CSV header, so here the name must agree.
  const isNamedCsv = /\.(csv|tsv)$/i.test(file);
  if (dataSet === undefined) {
    return isNamedCsv ? { whyNot: 'its header has no column such as text or content' } : {};
  }
  if (dataSet.format.name === 'CSV' && !isNamedCsv) return {};
  try {
    for await (const sample of samplesIn(dataSet)) return { sample };
  } catch (error) {
    const isText = error instanceof FaultError && error.kind === faults.badMessages;
    if (!isText || dataSet.reader.bytes > CALIBRATION_BYTES_MAX) throw error;
    if (isNamedCsv || /\.(json|jsonl|ndjson)$/i.test(file)) return { whyNot: error.detail.why };
  }
  return {};
}
