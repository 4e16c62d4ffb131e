/**
 * Encodes an imatrix as GGUF or in the legacy .dat format.
 *
 *   ImportanceMatrix ──▶ imatrixPieces ──▶ bytes  (read by gguf-entries.ts, dat-entries.ts)
 *
 * Keys, names and order are those of llama-imatrix; docs/internals/imatrix.md describes the formats. Local paths are
 * never written, only the base names of the texts.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { FaultError } from '../../../proto/fault.ts';
import { layoutGguf } from '../gguf/layout.ts';
import type { KeyValue } from '../gguf/metadata.ts';
import { strings } from '../models/key-values.ts';
import { STATS_SCHEMA, statsOf } from './entry-stats.ts';
import { importanceFaults } from './faults.ts';
import {
  baseNameOf,
  hasSigned,
  type ImportanceMatrix,
  type MatrixEntry,
  sortedByName,
} from './importance-matrix.ts';
import { numberBytes } from './weights.ts';

/** The bytes of the file, a few MB at a time. They can be iterated again. @throws FaultError datTooLarge */
export function imatrixPieces(
  matrix: ImportanceMatrix,
  format: 'gguf' | 'dat',
): Iterable<Uint8Array> {
  if (format === 'dat') return { [Symbol.iterator]: () => datPieces(matrix) };
  const stats = hasSigned(matrix) ? statsOf(matrix.entries) : undefined;
  return { [Symbol.iterator]: () => ggufPieces(matrix, stats) };
}

const NAN = [0x00, 0x00, 0xc0, 0x7f];

/** Sums and counts as they are; a matrix with signed sums also gets its stats. */
function* ggufPieces(
  matrix: ImportanceMatrix,
  stats: ReturnType<typeof statsOf> | undefined,
): Generator<Uint8Array> {
  const numbers = sortedByName(matrix.entries).flatMap((entry) => {
    const { name, columns, matrices, sums, signed, counts } = entry;
    const own = stats?.get(name);
    const twelve = own && Float32Array.from(STATS_SCHEMA, (key) => own[key] ?? Number.NaN);
    return [
      { name: `${name}.in_sum2`, shape: [columns, matrices], values: sums },
      { name: `${name}.counts`, shape: [1, matrices], values: Float32Array.from(counts) },
      ...(signed ? [{ name: `${name}.in_sum`, shape: [columns, matrices], values: signed }] : []),
      ...(twelve ? [{ name: `${name}.stats`, shape: [twelve.length], values: twelve }] : []),
    ];
  });
  const schema = stats ? [strings('imatrix.stats_schema', STATS_SCHEMA)] : [];
  const { header, tensors, fileBytes } = layoutGguf({
    metadata: [...metadataOf(matrix), ...schema],
    tensors: numbers.map(({ name, shape }) => ({ name, shape, type: 'F32' })),
  });
  yield header;
  for (const [index, { values }] of numbers.entries()) {
    const start = tensors[index]?.offset ?? fileBytes;
    const piece = new Uint8Array((tensors[index + 1]?.offset ?? fileBytes) - start);
    piece.set(numberBytes(values));
    // Processors differ in the bits of a NaN.
    if (values.includes(Number.NaN)) {
      for (const [i, value] of values.entries()) if (Number.isNaN(value)) piece.set(NAN, 4 * i);
    }
    yield piece;
  }
}

function metadataOf({ datasets, chunkCount, chunkSize }: ImportanceMatrix): KeyValue[] {
  const texts = datasets.map(baseNameOf);
  return [
    { key: 'general.type', value: { type: 'string', value: 'imatrix' } },
    { key: 'imatrix.datasets', value: { type: 'array', of: 'string', value: texts } },
    { key: 'imatrix.chunk_count', value: { type: 'u32', value: chunkCount } },
    { key: 'imatrix.chunk_size', value: { type: 'u32', value: chunkSize } },
  ];
}

// The largest number of the .dat format.
const INT_MAX = 2 ** 31 - 1;

/**
 * The .dat format: means multiplied by a call count, which is stored with them. Entries that no row has reached
 * are left out, and so are all texts but the first.
 */
function* datPieces(matrix: ImportanceMatrix): Generator<Uint8Array> {
  const { entries, datasets, chunkCount, chunkSize } = matrix;
  const reached = sortedByName(entries).filter(({ counts }) => counts.some((count) => count > 0));
  const encoder = new TextEncoder();
  yield ints(reached.length);
  for (const entry of reached) {
    const name = encoder.encode(entry.name);
    const calls = Math.ceil(
      entry.counts.reduce((most, count) => Math.max(most, count)) / chunkSize,
    );
    if (calls > INT_MAX) throw tooLarge(entry.name, `${calls} chunks`);
    yield joinBytes([ints(name.length), name, ints(calls, entry.sums.length)]);
    yield datValues(entry, calls);
  }
  if (chunkCount > INT_MAX) throw tooLarge(undefined, `${chunkCount} chunks`);
  const text = encoder.encode(baseNameOf(datasets[0] ?? ''));
  yield joinBytes([ints(chunkCount, text.length), text]);
}

function tooLarge(tensor: string | undefined, why: string): FaultError {
  return new FaultError(importanceFaults.datTooLarge, { tensor, why });
}

/** Mean × calls, in binary32; unreached slices get weight 1. */
function datValues({ columns, sums, counts }: MatrixEntry, calls: number): Uint8Array {
  const bytes = new Uint8Array(4 * sums.length);
  const view = new DataView(bytes.buffer);
  for (let i = 0; i < sums.length; i++) {
    const count = Math.fround(counts[Math.floor(i / columns)] ?? 0);
    // Each operation on two binary32 values in binary64 rounds as if it were done in binary32.
    const mean = count > 0 ? Math.fround((sums[i] ?? 0) / count) : 1;
    view.setFloat32(4 * i, mean * Math.fround(calls), true);
  }
  return bytes;
}

function ints(...numbers: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(4 * numbers.length);
  const view = new DataView(bytes.buffer);
  for (const [index, number] of numbers.entries()) view.setInt32(4 * index, number, true);
  return bytes;
}
