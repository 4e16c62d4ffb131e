/**
 * Selects the rows that the tokens of a chunk look up in a table, kernels/contract/DET-1.md §11 and §17.
 *
 *   Lookup + token ids ──▶ rowsOf ──▶ the kernels read those rows ──▶ checkRows
 */

import { exitCodes, FaultError, type FaultKind } from '../../../../proto/fault.ts';
import { step } from '../../../../proto/remedy.ts';
import type { Lookup, Ngrams } from '../forward.ts';

const badExperts = {
  code: 'QD-5425',
  exit: exitCodes.input,
  what: 'a table of the model gives a token the same expert twice, or one that does not exist',
  remedies: [
    step(
      'if experts were removed from the model, measure it with llama-imatrix; otherwise download it again',
    ),
  ],
} as const satisfies FaultKind;

/** The rows of each token in turn. */
export function rowsOf({ ngrams }: Lookup, chunk: Int32Array): Int32Array {
  if (ngrams === undefined) return chunk;
  const { offsets, sizes } = ngrams;
  const multipliers = ngrams.multipliers.map(BigInt);
  const headsPerLength = sizes.length / (multipliers.length - 1);
  const rows = new Int32Array(chunk.length * sizes.length);
  for (let position = 0; position < chunk.length; position++) {
    const keys = keysOf(multipliers, ngrams, chunk, position);
    for (const [head, size] of sizes.entries()) {
      const key = keys[1 + Math.floor(head / headsPerLength)] ?? 0n;
      rows[position * sizes.length + head] = Number(key % BigInt(size)) + (offsets[head] ?? 0);
    }
  }
  return rows;
}

/** The hashes of the last token, of the last two, and so on. */
function keysOf(
  multipliers: readonly bigint[],
  { eos }: Ngrams,
  chunk: Int32Array,
  position: number,
): bigint[] {
  let key = 0n;
  let hasEnded = false;
  return multipliers.map((multiplier, back) => {
    const token = hasEnded ? eos : (chunk[position - back] ?? eos);
    hasEnded = back > 0 && token === eos;
    key ^= BigInt.asUintN(64, BigInt(token) * multiplier);
    return key;
  });
}

/**
 * @param numbers what the tokens of the chunk have looked up
 * @throws FaultError badExperts
 */
export function checkRows(
  { table, experts }: Lookup,
  chunk: Int32Array,
  numbers: Float32Array,
): void {
  if (experts === undefined) return;
  const [used = 0] = table.shape;
  for (const [position, token] of chunk.entries()) {
    const row = numbers.subarray(position * used, (position + 1) * used);
    if (new Set(row.filter((expert) => expert >= 0 && expert < experts)).size === used) continue;
    throw new FaultError(badExperts, {
      tensor: table.tensor,
      why: `token ${token} has ${row.join(', ')}`,
    });
  }
}
