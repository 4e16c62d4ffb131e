/**
 * Puts the pieces of weights that no file has into a file in memory, which the addon maps like any other.
 *
 * That file has no name, so its memory is freed when the layer is closed, or the process ends.
 */

import { randomUUID } from 'node:crypto';
import { closeSync, openSync, unlinkSync, write } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type {
  ComputedPiece,
  MappedPiece,
  PlacedWeight,
  Weight,
  WeightPiece,
} from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';

export interface MappedWeight {
  readonly weight: Weight;
  readonly pieces: readonly MappedPiece[];
}

/** Returns a descriptor; undefined on systems without such files. */
export type OpenMemoryFile = () => number | undefined;

interface Loading {
  readonly openMemoryFile: OpenMemoryFile;
  readonly threads: number;
  readonly signal?: AbortSignal | undefined;
}

export interface MappedWeights {
  readonly weights: readonly MappedWeight[];
  /** Ends the validity of the paths. May be called twice. */
  close(): void;
}

interface Copy {
  readonly piece: ComputedPiece;
  readonly offset: number;
}

/** Gives every piece a path. */
export async function storeComputed(
  placed: readonly PlacedWeight[],
  loading: Loading,
): Promise<MappedWeights> {
  let descriptor: number | undefined;
  let end = 0;
  const copies: Copy[] = [];
  const place = (piece: ComputedPiece): MappedPiece => {
    descriptor ??= loading.openMemoryFile() ?? openUnlinked();
    const offset = end;
    end += Math.ceil(piece.bytes / CACHE_LINE_BYTES) * CACHE_LINE_BYTES;
    copies.push({ piece, offset });
    return { path: `/dev/fd/${descriptor}`, offset, rows: piece.rows };
  };
  const weights = placed.map(({ weight, pieces }) => {
    const used = weight.isPadded ? withoutPadding(weight, pieces) : pieces;
    return { weight, pieces: used.map((piece) => ('path' in piece ? piece : place(piece))) };
  });
  const close = (): void => {
    if (descriptor !== undefined) closeSync(descriptor);
    descriptor = undefined;
  };
  try {
    if (descriptor !== undefined) await fill(descriptor, copies, loading);
    return { weights, close };
  } catch (error) {
    close();
    throw error;
  }
}

/** The pieces with the rows of the weight's shape, and their scales. */
function withoutPadding({ shape }: Weight, pieces: readonly WeightPiece[]): WeightPiece[] {
  let [, left = 1] = shape;
  const used: WeightPiece[] = [];
  for (const piece of pieces) {
    if (left === 0 && piece.rows > 0) break;
    const rows = Math.min(left, piece.rows);
    used.push({ ...piece, rows });
    left -= rows;
  }
  return used;
}

/** Settles only when nothing writes to the descriptor any more. */
async function fill(descriptor: number, copies: readonly Copy[], { threads, signal }: Loading) {
  const waiting = copies.values();
  const copy = async (): Promise<void> => {
    let buffer = new Uint8Array(0);
    for (const { piece, offset } of waiting) {
      signal?.throwIfAborted();
      if (buffer.length < piece.bytes) buffer = new Uint8Array(piece.bytes);
      await piece.read(0, buffer.subarray(0, piece.bytes));
      await writeFully(descriptor, buffer.subarray(0, piece.bytes), offset);
    }
  };
  // One more than there are threads, so that they do not wait for the disk.
  const lanes = Array.from({ length: Math.min(threads, THREADS_MAX) + 1 }, copy);
  await Promise.allSettled(lanes);
  await Promise.all(lanes);
}

const CACHE_LINE_BYTES = 64;
// More would only compete for the memory bus.
const THREADS_MAX = 16;

const writeSome = promisify(write);

async function writeFully(descriptor: number, bytes: Uint8Array, offset: number): Promise<void> {
  for (let at = 0; at < bytes.length;) {
    at += (await writeSome(descriptor, bytes, at, bytes.length - at, offset + at)).bytesWritten;
  }
}

export function openUnlinked(): number {
  const path = join(tmpdir(), `quantd-${randomUUID()}`);
  const descriptor = openSync(path, 'wx+', 0o600);
  unlinkSync(path);
  return descriptor;
}

/**
 * Cuts a table with computed pieces, which may have gigabytes, down to the rows of these tokens. Other tables stay as
 * they are.
 * @returns also the row of each token
 */
export function selectRows(
  table: PlacedWeight,
  tokens: Int32Array,
): { selected: PlacedWeight; rows: Int32Array } {
  const { pieces } = table;
  const computed = pieces.filter((piece) => 'read' in piece).find(({ rows }) => rows > 0);
  if (computed === undefined) return { selected: table, rows: tokens };
  const bytes = computed.bytes / computed.rows;
  const rowOf = (piece: WeightPiece, row: number): WeightPiece =>
    'read' in piece
      ? { rows: 1, bytes, read: (offset, into) => piece.read(row * bytes + offset, into) }
      : { ...piece, rows: 1, offset: piece.offset + row * bytes };
  // In FP8, a row is followed by the one factor of its shard.
  const factorsAfter = (at: number): WeightPiece[] =>
    table.weight.scaling === undefined
      ? []
      : [pieces.find(({ rows }, other) => other > at && rows === 0) ?? []].flat();
  const selectRow = (token: number): WeightPiece[] => {
    let row = token;
    for (const [at, piece] of pieces.entries()) {
      if (row < piece.rows) return [rowOf(piece, row), ...factorsAfter(at)];
      row -= piece.rows;
    }
    assert(false, `${table.weight.tensor} has a row ${token}`);
  };
  const places = new Map([...new Set(tokens)].map((token, at) => [token, at]));
  const weight = { ...table.weight, shape: table.weight.shape.with(1, places.size) };
  return {
    selected: { weight, pieces: [...places.keys()].flatMap(selectRow) },
    rows: tokens.map((token) => places.get(token) ?? 0),
  };
}
