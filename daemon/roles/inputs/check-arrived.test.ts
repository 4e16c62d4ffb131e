/**
 * Goal: what a download has left out is never taken for weights; zeros that somebody wrote are.
 * Method: tensors of random bytes in one file, with zeros in the places of either.
 */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { StoredTensor } from '../../core/checkpoint/zero-run.ts';
import type { Source } from '../../ports/index.ts';
import { checkArrived } from './check-arrived.ts';

const FILE = 'model.safetensors';
const HEADER_BYTES = 1000;
const ROW_BYTES = 4096;
// Rows of each tensor; one row is a vector.
const ROWS = [300, 1, 64, 1, 64, 700];

const tensors: StoredTensor[] = [];
for (const [index, rows] of ROWS.entries()) {
  const before = tensors.at(-1);
  const offset = before === undefined ? HEADER_BYTES : before.offset + before.bytes;
  const sizes = { bytes: rows * ROW_BYTES, rowBytes: ROW_BYTES, isMatrix: rows > 1 };
  tensors.push({ name: `t${index}`, file: FILE, offset, ...sizes });
}
const end = HEADER_BYTES + ROWS.reduce((sum, rows) => sum + rows, 0) * ROW_BYTES;
const weights = Uint8Array.from({ length: end }, (_, at) => 1 + ((at * 7919) % 255));

/** What is said of the file where these bytes are zero. */
function check(from: number, to: number): Promise<string[]> {
  const bytes = weights.slice().fill(0, from, to);
  const source = {
    read: async (_: string, offset: number, into: Uint8Array) => {
      into.set(bytes.subarray(offset, offset + into.length));
    },
  } as unknown as Source;
  return checkArrived(source, tensors, new AbortController().signal);
}
const placeOf = (index: number): StoredTensor => tensors[index] ?? expect.unreachable();

test('refuses a zero-filled hole at the end of the file or over the start of a matrix', async () => {
  // In the middle of a row, whichever.
  const anyByte = (least: number, most: number): fc.Arbitrary<number> =>
    fc
      .tuple(fc.integer({ min: least, max: most }), fc.integer({ min: 64, max: ROW_BYTES - 64 }))
      .map(([row, byte]) => HEADER_BYTES + row * ROW_BYTES + byte);
  await fc.assert(
    fc.property(anyByte(0, 299), anyByte(430, 1100), async (from, to) => {
      await expect(check(from, to)).rejects.toThrow(/QD-2115.*tensor t0/);
      await expect(check(to, end)).rejects.toThrow(/QD-2115.*tensor t5/);
    }),
    { numRuns: 20 },
  );
});

test('reports all-zero matrices, but not zero vectors or a few zero rows', async () => {
  const [first, bias, matrix, , , last] = tensors.keys();
  const zeros = async (from: number, to = from): Promise<string[]> => {
    const { offset, bytes } = placeOf(to);
    return await check(placeOf(from).offset, offset + bytes);
  };
  expect(await check(0, 0)).toEqual([]);
  expect(await zeros(bias ?? 0)).toEqual([]);
  expect(await zeros(matrix ?? 0)).toEqual(['t2']);
  expect(await zeros(first ?? 0, last ?? 0)).toEqual(['t0', 't2', 't4', 't5']);
  // The next weight is zero by chance.
  const { offset, bytes } = placeOf(matrix ?? 0);
  expect(await check(offset - 2, offset + bytes + 4)).toEqual(['t2']);
  // Tokens that do not exist.
  expect(await check(end - 100 * ROW_BYTES, end)).toEqual([]);
});
