/** Reads the samples of a data set in JSON, CSV or Parquet without holding the whole file in memory. */

import {
  decodeLeniently,
  encodingHint,
  MARK_BYTES_MAX,
  openDecoder,
} from '../../../proto/encoding/decode-text.ts';
import { FaultError } from '../../../proto/fault.ts';
import { calibrationFaults as faults } from '../../core/calibration/faults.ts';
import { RowFilter } from '../../core/calibration/row-filter.ts';
import {
  type Sample,
  type SampleFormat,
  SampleReader,
  samplesOfRow,
} from '../../core/calibration/samples.ts';
import { CALIBRATION_BYTES_MAX } from '../../core/calibration/text.ts';
import { isTrainingColumn } from '../../core/calibration/training-row.ts';
import type { Table, TableRow } from '../../ports/index.ts';
import { type FileReader, readBytes } from './read-file.ts';

export type ReadTable = (table: Table) => AsyncIterable<readonly TableRow[]>;

export interface DataSet {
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
  filter: RowFilter,
  signal?: AbortSignal,
): AsyncGenerator<Sample> {
  const samples = new SampleReader(file, filter);
  for await (const block of utf8Blocks(file, reader)) {
    signal?.throwIfAborted();
    yield* samples.push(block);
  }
  samples.end();
}

/** UTF-8 passes unchecked, since its reader can name the sample with a malformed byte. */
async function* utf8Blocks(file: string, reader: FileReader): AsyncGenerator<Uint8Array> {
  const decoder = openDecoder(await readBytes(reader, 0, MARK_BYTES_MAX));
  const convert = (block: Uint8Array, stream: boolean): Uint8Array => {
    try {
      return new TextEncoder().encode(decoder.decode(block, { stream }));
    } catch (cause) {
      throw new FaultError(faults.notUtf8, { file, hint: encodingHint(file) }, { cause });
    }
  };
  for (let at = 0; at < reader.bytes; at += BLOCK_BYTES) {
    const block = await readBytes(reader, at, BLOCK_BYTES);
    yield decoder.encoding === 'utf-8' ? block : convert(block, at + BLOCK_BYTES < reader.bytes);
  }
}

/** @throws FaultError QD-8404, QD-8409, QD-8410, QD-8416 */
export async function* samplesIn(dataSet: DataSet, filter: RowFilter): AsyncGenerator<Sample> {
  const { file, format, reader, readTable, signal } = dataSet;
  if (format.name === 'JSON') return yield* jsonSamples(file, reader, filter, signal);
  const read = (offset: number, bytes: number) => readBytes(reader, offset, bytes);
  const table = { format, file, faults, bytes: reader.bytes, read, isWanted: isTrainingColumn };
  let rows = 0;
  for await (const batch of readTable(table)) {
    for (const row of batch) {
      signal?.throwIfAborted();
      // `yield*` would await even a row without samples.
      for (const sample of samplesOfRow(file, row, ++rows, filter)) yield sample;
    }
  }
  filter.end();
  if (rows === 0) throw new FaultError(faults.noSamples, { file });
}

export interface FirstSample {
  readonly sample?: Sample;
  /** Why a file that is named like a data set is not one. */
  readonly whyNot?: string;
}

const CSV_NAME = /\.(csv|tsv)$/i;
const JSON_NAME = /\.(json|jsonl|ndjson)$/i;

/** Why a file in none of the formats is not the data set that it appears to be. */
export function explainPlainText(file: string, head: Uint8Array): string | undefined {
  const text = decodeLeniently(head);
  if (/^\s*(?:(?:#|\/\/).*\r?\n\s*)+\{"/.test(text)) return 'remove the comments before its JSON';
  if (/^\s*```\w*\s*[{[]/.test(text)) {
    return 'its JSON is inside a Markdown code fence; remove the lines with ```';
  }
  if (JSON_NAME.test(file)) return 'it does not start with { or [; remove what precedes the JSON';
  return CSV_NAME.test(file)
    ? 'its first line has no column such as text, or prompt and completion; remove any title rows'
    : undefined;
}

/** Finds out whether a file is a data set, if the user has not said. */
export async function firstSample(dataSet: DataSet): Promise<FirstSample> {
  const { file } = dataSet;
  // Prose can begin like a CSV header, so here the name must agree.
  const isNamedCsv = CSV_NAME.test(file);
  if (dataSet.format.name === 'CSV' && !isNamedCsv) return {};
  try {
    for await (const sample of samplesIn(dataSet, new RowFilter(file))) return { sample };
  } catch (error) {
    const isText = error instanceof FaultError && error.kind === faults.badMessages;
    if (!isText || dataSet.reader.bytes > CALIBRATION_BYTES_MAX) throw error;
    if (isNamedCsv || JSON_NAME.test(file)) return { whyNot: error.detail.why };
  }
  return {};
}
