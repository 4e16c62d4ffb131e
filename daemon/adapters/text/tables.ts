/**
 * Reads the rows of a CSV or Parquet file, a block or a row group at a time.
 *
 *   file ──▶ readTable ──▶ one object for each row, as in JSON lines (core/calibration/samples.ts)
 */

import { pipeline } from 'node:stream';
import { brotliDecompressSync, gunzipSync } from 'node:zlib';
import { CsvError, parse } from 'csv-parse';
import { decompress as unzstd } from 'fzstd';
import {
  type Compressors,
  parquetMetadataAsync,
  parquetReadObjects,
  parquetSchema,
  type RowGroup,
  snappyUncompress,
} from 'hyparquet';
import { encodingHint } from '../../../proto/encoding/decode-text.ts';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type { Table, TableRow } from '../../ports/index.ts';

const BLOCK_BYTES = 1024 * 1024;
const CSV_ROW_BYTES_MAX = 64 * 1024 * 1024;
// A row group is decoded whole. Those on the Hugging Face Hub have about 100 MB.
const ROW_GROUP_BYTES_MAX = 1024 * 1024 * 1024;
const ROW_GROUP_VALUES_MAX = 2 ** 24;

/** @throws FaultError QD-8404 if CSV is not UTF-8, QD-8416 if the table is malformed */
export async function* readTable(table: Table): AsyncGenerator<TableRow> {
  const { format, file, faults } = table;
  try {
    yield* format.name === 'CSV' ? csvRows(table, format.delimiter) : parquetRows(table);
  } catch (cause) {
    if (cause instanceof FaultError) throw cause;
    throw new FaultError(
      faults.badTable,
      { file, why: `${format.name}: ${describe(cause)}` },
      { cause },
    );
  }
}

function describe(error: unknown): string {
  // The messages of csv-parse quote the text, which may be private.
  if (error instanceof CsvError) {
    return `line ${error['lines']}: ${error.code.replace('CSV_', '').replaceAll('_', ' ').toLowerCase()}`;
  }
  // That is how hyparquet fails on garbage.
  if (error instanceof TypeError || error instanceof RangeError) return 'the file is damaged';
  return reasonOf(error);
}

function csvRows(table: Table, delimiter: string): AsyncIterable<TableRow> {
  const parser = parse({
    delimiter,
    columns: (header: string[]) => header.map((name) => name.trim().toLowerCase()),
    record_delimiter: ['\r\n', '\n', '\r'],
    relax_quotes: true,
    skip_empty_lines: true,
    max_record_size: CSV_ROW_BYTES_MAX,
  });
  // An error reaches whoever iterates over the parser.
  return pipeline(textBlocks(table), parser, () => undefined);
}

async function* textBlocks({ file, bytes, read, faults }: Table): AsyncGenerator<string> {
  const decoder = new TextDecoder('utf-8', { fatal: true });
  for (let at = 0; at < bytes; at += BLOCK_BYTES) {
    const block = await read(at, BLOCK_BYTES);
    let text: string;
    try {
      text = decoder.decode(block, { stream: at + BLOCK_BYTES < bytes });
    } catch (cause) {
      throw new FaultError(faults.notUtf8, { file, hint: encodingHint(file) }, { cause });
    }
    // Excel's first line may name the delimiter.
    yield at === 0 ? text.replace(/^sep=.(?=[\r\n])/, '') : text;
  }
}

async function* parquetRows({ bytes, read, isWanted }: Table): AsyncGenerator<TableRow> {
  const slice = async (start: number, end = bytes): Promise<ArrayBuffer> =>
    (await read(start, end - start)).buffer as ArrayBuffer;
  const file = { byteLength: bytes, slice };
  const metadata = await parquetMetadataAsync(file);
  const names = parquetSchema(metadata).children.map(({ element }) => element.name);
  const columns = names.filter((name) => isWanted(name.toLowerCase()));
  if (columns.length === 0) throw new Error(`it has no text column, only ${names.join(', ')}`);
  let rowStart = 0;
  for (const group of metadata.row_groups) {
    checkSize(group, columns);
    const rowEnd = rowStart + Number(group.num_rows);
    const range = { file, metadata, columns, rowStart, rowEnd };
    for (const row of await parquetReadObjects({ ...range, compressors })) {
      yield Object.fromEntries(columns.map((name) => [name.toLowerCase(), row[name] ?? null]));
    }
    rowStart = rowEnd;
  }
}

function checkSize(group: RowGroup, columns: readonly string[]): void {
  let [bytes, values] = [0, Number(group.num_rows)];
  for (const { meta_data: chunk } of group.columns) {
    if (chunk === undefined || !columns.includes(chunk.path_in_schema[0] ?? '')) continue;
    bytes += Number(chunk.total_uncompressed_size);
    values = Math.max(values, Number(chunk.num_values));
  }
  if (bytes > ROW_GROUP_BYTES_MAX || values > ROW_GROUP_VALUES_MAX) {
    throw new Error(`a row group has more than 1 GiB of text or ${ROW_GROUP_VALUES_MAX} values`);
  }
}

/** A page states its own size, which need not agree with its row group's. */
function pageBytes(bytes: number): number {
  if (bytes > ROW_GROUP_BYTES_MAX) throw new Error('a page has more than 1 GiB');
  return bytes;
}

const compressors: Compressors = {
  SNAPPY: (input, bytes) => {
    const page = new Uint8Array(pageBytes(bytes));
    snappyUncompress(input, page);
    return page;
  },
  ZSTD: (input, bytes) => unzstd(input, new Uint8Array(pageBytes(bytes))),
  GZIP: (input, bytes) => gunzipSync(input, { maxOutputLength: pageBytes(bytes) || 1 }),
  BROTLI: (input, bytes) => brotliDecompressSync(input, { maxOutputLength: pageBytes(bytes) || 1 }),
};
