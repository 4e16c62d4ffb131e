/**
 * Reads the rows of a CSV or Parquet file, a block or a row group at a time.
 *
 *   file ──▶ readTable ──▶ batches of objects, one for each row, as in JSON lines (core/calibration/samples.ts)
 *
 * Rows come in batches because awaiting a row costs more than parsing a short one.
 */

import { pipeline, type Readable } from 'node:stream';
import { brotliDecompressSync, gunzipSync, zstdDecompressSync } from 'node:zlib';
import { CsvError, parse } from 'csv-parse';
import {
  type Compressors,
  parquetMetadataAsync,
  parquetReadObjects,
  parquetSchema,
  type RowGroup,
  snappyUncompress,
} from 'hyparquet';
import { encodingHint, MARK_BYTES_MAX, openDecoder } from '../../../proto/encoding/decode-text.ts';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type { Table, TableRow } from '../../ports/index.ts';

type Json = TableRow[string];

const BLOCK_BYTES = 64 * 1024;
const CSV_ROW_BYTES_MAX = 64 * 1024 * 1024;
// Excel has 16,384.
const CSV_COLUMNS_MAX = 65_536;
// A row group is decoded whole. Those on the Hugging Face Hub have about 100 MB.
const ROW_GROUP_BYTES_MAX = 1024 * 1024 * 1024;
const ROW_GROUP_VALUES_MAX = 2 ** 24;
// Each row becomes an object of about 100 bytes, however well it was compressed.
const BATCH_ROWS = 2 ** 18;

// Columns that are not wanted are read only where that is cheap.
const OTHER_COLUMNS_MAX = 16;
const OTHER_COLUMN_BYTES_MAX = 32 * 1024 * 1024;

const EXPORT_HINT = 'export its text as JSON lines: {"text":"..."}';
const QUOTE_HINT =
  'put double quotes around each field that contains a delimiter or a line break, and double the quotes inside it';

/** A table that downloading again would not help. */
class UnusableTable extends Error {
  readonly hint: string;

  constructor(message: string, hint = EXPORT_HINT) {
    super(message);
    this.hint = hint;
  }
}

/** @throws FaultError QD-8404 if CSV is not UTF-8, QD-8416 if the table is malformed */
export async function* readTable(table: Table): AsyncGenerator<readonly TableRow[]> {
  const { format, file, faults } = table;
  try {
    yield* format.name === 'CSV' ? csvRows(table, format.delimiter) : parquetRows(table);
  } catch (cause) {
    if (cause instanceof FaultError) throw cause;
    const hint = cause instanceof UnusableTable ? cause.hint : undefined;
    throw new FaultError(
      faults.badTable,
      { file, why: `${format.name}: ${describe(cause)}`, hint },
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

async function* csvRows(table: Table, delimiter: string): AsyncGenerator<TableRow[]> {
  const records = csvRecords(table, delimiter);
  let header: string[] | undefined;
  let wanted: (readonly [name: string, index: number])[] = [];
  let row = 0;
  for await (const first of records) {
    const batch: TableRow[] = [];
    for (let fields: string[] | null = first; fields !== null; fields = records.read()) {
      if (fields.length > CSV_COLUMNS_MAX) {
        throw new UnusableTable(`it has more columns than the limit of ${CSV_COLUMNS_MAX}`);
      }
      if (header === undefined) {
        header = fields.map((name) => name.trim().toLowerCase());
        wanted = header.flatMap((name, index) =>
          table.isWanted(name) || index < OTHER_COLUMNS_MAX ? [[name, index]] : [],
        );
        continue;
      }
      checkFields(fields, header.length, ++row);
      const values: Record<string, Json> = {};
      for (const [name, index] of wanted) values[name] = fields[index] ?? '';
      batch.push(values);
    }
    yield batch;
  }
}

/** A blank line and trailing delimiters lose no text; any other mismatch may be a split field. */
function checkFields(fields: readonly string[], columns: number, row: number): void {
  const unmatched = fields.length < columns ? fields : fields.slice(columns);
  if (unmatched.every((field) => field.trim() === '')) return;
  const why = `row ${row} has ${fields.length} fields, but the header has ${columns}`;
  throw new UnusableTable(why, QUOTE_HINT);
}

function csvRecords(table: Table, delimiter: string): Readable {
  const parser = parse({
    delimiter,
    // Whatever follows this many fields stays in one piece.
    ignore_last_delimiters: CSV_COLUMNS_MAX + 1,
    relax_column_count: true,
    record_delimiter: ['\r\n', '\n', '\r'],
    relax_quotes: true,
    skip_empty_lines: true,
    max_record_size: CSV_ROW_BYTES_MAX,
  });
  // csv-parse builds an error, 100 µs each, for every record whose length differs from that of record 0, although
  // it is told to allow them. So every record counts as the first.
  Object.defineProperty(parser.info, 'records', { get: () => 0, set: () => undefined });
  // An error reaches whoever iterates over the parser.
  return pipeline(textBlocks(table), parser, () => undefined);
}

async function* textBlocks({ file, bytes, read, faults }: Table): AsyncGenerator<string> {
  const decoder = openDecoder(await read(0, MARK_BYTES_MAX));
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

async function* parquetRows({ bytes, read, isWanted }: Table): AsyncGenerator<TableRow[]> {
  const slice = async (start: number, end = bytes): Promise<ArrayBuffer> =>
    (await read(start, end - start)).buffer as ArrayBuffer;
  const file = { byteLength: bytes, slice };
  const metadata = await parquetMetadataAsync(file);
  const elements = parquetSchema(metadata).children.map(({ element }) => element);
  const names = elements.map(({ name }) => name);
  const wanted = names.filter((name) => isWanted(name.toLowerCase()));
  const others = elements
    .slice(0, OTHER_COLUMNS_MAX)
    .filter(({ name, converted_type }) => converted_type === 'UTF8' && !wanted.includes(name))
    .map(({ name }) => name);
  if (wanted.length === 0)
    throw new UnusableTable(`it has no text column, only ${names.join(', ')}`);
  let rowStart = 0;
  for (const group of metadata.row_groups) {
    checkSize(group, wanted);
    const small = others.filter((name) => {
      const { bytes, values } = measure(group, [name]);
      return bytes <= OTHER_COLUMN_BYTES_MAX && values <= BATCH_ROWS;
    });
    const columns = [...wanted, ...small];
    const groupEnd = rowStart + Number(group.num_rows);
    while (rowStart < groupEnd) {
      const rowEnd = Math.min(groupEnd, rowStart + BATCH_ROWS);
      const range = { file, metadata, columns, rowStart, rowEnd };
      yield (await parquetReadObjects({ ...range, compressors })).map((row) => {
        const values: Record<string, Json> = {};
        for (const name of columns) values[name.toLowerCase()] = toJson(row[name] ?? null);
        return values;
      });
      rowStart = rowEnd;
    }
  }
}

/** INT64 arrives as BigInt, which JSON and templates do not have. */
function toJson(value: unknown): Json {
  if (typeof value === 'bigint') return Number(value);
  if (Array.isArray(value)) return value.map(toJson);
  if (value?.constructor !== Object) return value as Json;
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, toJson(each)]));
}

function measure(group: RowGroup, columns: readonly string[]): { bytes: number; values: number } {
  let [bytes, values] = [0, Number(group.num_rows)];
  for (const { meta_data: chunk } of group.columns) {
    if (chunk === undefined || !columns.includes(chunk.path_in_schema[0] ?? '')) continue;
    bytes += Number(chunk.total_uncompressed_size);
    values = Math.max(values, Number(chunk.num_values));
  }
  return { bytes, values };
}

function checkSize(group: RowGroup, columns: readonly string[]): void {
  const { bytes, values } = measure(group, columns);
  if (bytes > ROW_GROUP_BYTES_MAX || values > ROW_GROUP_VALUES_MAX) {
    throw new UnusableTable(
      `a row group has more than 1 GiB of text or ${ROW_GROUP_VALUES_MAX} values`,
    );
  }
}

/** A page states its own size, which need not agree with its row group's. */
function pageBytes(bytes: number): number {
  if (bytes > ROW_GROUP_BYTES_MAX) throw new UnusableTable('a page has more than 1 GiB');
  return bytes;
}

const compressors: Compressors = {
  SNAPPY: (input, bytes) => {
    const page = new Uint8Array(pageBytes(bytes));
    snappyUncompress(input, page);
    return page;
  },
  ZSTD: (input, bytes) => zstdDecompressSync(input, { maxOutputLength: pageBytes(bytes) || 1 }),
  GZIP: (input, bytes) => gunzipSync(input, { maxOutputLength: pageBytes(bytes) || 1 }),
  BROTLI: (input, bytes) => brotliDecompressSync(input, { maxOutputLength: pageBytes(bytes) || 1 }),
};
