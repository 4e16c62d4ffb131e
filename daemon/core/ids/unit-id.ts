/**
 * Computes unit ids, which name a piece of work before it is done.
 *
 *   contract + kind + parameters + inputs ──▶ unitId ──▶ plan.ts
 *
 * An id is the SHA-256 of one canonical encoding, so it is the same on every machine and a
 * restarted run finds its finished units by id. Everything the result depends on must be in it.
 */

import type { RunId } from '../../../proto/peer/peer-messages.ts';

// The encoding of ids and digests.
/** The numerical contract that every kernel of this version follows; part of each id. */
export const CONTRACT = 'det-1';

export type UnitId = string & { readonly unitId: true };

/** The hash function is injected; the core hashes only inputs of a few hundred bytes. */
export type Sha256 = (bytes: Uint8Array) => Uint8Array;

export type Field = string | number | Uint8Array;

/**
 * The SHA-256 of `fields`, each written as a tag byte, its length (u32, little endian) and its
 * bytes: `s` UTF-8 text, `n` a u64 in little endian, `b` bytes. No two lists share an encoding.
 */
export function digestFields(sha256: Sha256, fields: readonly Field[]): Uint8Array {
  const lengths = fields.map((field) => (typeof field === 'number' ? 8 : Buffer.byteLength(field)));
  // One buffer for all fields: a plan computes an id for each of up to a million units.
  const bytes = Buffer.allocUnsafe(lengths.reduce((sum, length) => sum + 5 + length, 0));
  let at = 0;
  for (const [index, field] of fields.entries()) {
    const length = lengths[index] ?? 0;
    bytes[at] = (
      typeof field === 'string' ? 's' : typeof field === 'number' ? 'n' : 'b'
    ).charCodeAt(0);
    at = bytes.writeUInt32LE(length, at + 1);
    if (typeof field === 'string') bytes.write(field, at);
    else if (typeof field === 'number') writeNumber(bytes, field, at);
    else bytes.set(field, at);
    at += length;
  }
  return sha256(bytes);
}

/** As a u64; most numbers are small, and need no BigInt. */
function writeNumber(bytes: Buffer, number: number, at: number): void {
  if (number >>> 0 === number) bytes.writeUInt32LE(0, bytes.writeUInt32LE(number, at));
  else bytes.writeBigUInt64LE(BigInt.asUintN(64, BigInt(number)), at);
}

/** The id of a unit of `kind` with these parameters and inputs, under the current contract. */
export function unitId(sha256: Sha256, kind: string, fields: readonly Field[]): UnitId {
  return digestFields(sha256, [CONTRACT, kind, ...fields]).toHex() as UnitId;
}

// Sixteen bytes are enough to distinguish all runs of a cluster.
const RUN_ID_DIGITS = 32;

/** The cluster-wide id of a run, stable across restarts. */
export function runId(sha256: Sha256, fields: readonly Field[]): RunId {
  return digestFields(sha256, fields).toHex().slice(0, RUN_ID_DIGITS);
}

/** Digest of the header, of the file's length and of every unit id: equal ids mean equal bytes. */
export function outputId(
  sha256: Sha256,
  header: Uint8Array,
  fileBytes: number,
  extents: readonly { readonly unit: UnitId }[],
): Uint8Array {
  return digestFields(sha256, [header, fileBytes, ...extents.map(({ unit }) => unit)]);
}
