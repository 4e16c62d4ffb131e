/**
 * The journal that records which extents of an output are on disk, with their digests.
 *
 *   begin: magic, output id, extent count ── then one record per stored extent ──▶ readExtentJournal
 *
 * Records are appended after the extents they refer to are durable. A torn tail (a crash while appending) is
 * dropped; a journal of another output is recognized by its id.
 *
 *   head    "QDRUNS1\n" (8) · output id (32) · extent count (u32) · check (4)
 *   record  extent index (u32) · SHA-256 of its bytes (32) · check (4)
 *
 * The first record may have the index 2^32 − 1, which is not an extent: then its digest names the kernels that
 * made the blocks (used-kernels.ts). Without it they were those of 0.1.0.
 *
 * `check` is the first four bytes of the SHA-256 of the record's other bytes.
 */

import { fromHex, joinBytes } from '../../../proto/encoding/bytes.ts';
import { hex, type Sha256 } from '../ids/unit-id.ts';
import { type OutputExtentIndex, outputExtentIndex } from './extent-list.ts';

const MAGIC = new TextEncoder().encode('QDRUNS1\n');
const HEAD_BYTES = 8 + 32 + 4 + 4;
const RECORD_BYTES = 4 + 32 + 4;
const ARITHMETIC_INDEX = 2 ** 32 - 1;

export interface StoredExtent {
  readonly extent: OutputExtentIndex;
  readonly digest: Uint8Array;
}

/** @param arithmetic of the kernels, in hex; undefined for those of 0.1.0 */
export function journalHead(
  sha256: Sha256,
  id: Uint8Array,
  extentCount: number,
  arithmetic?: string,
): Uint8Array {
  const bytes = new Uint8Array(HEAD_BYTES);
  bytes.set(MAGIC, 0);
  bytes.set(id, 8);
  new DataView(bytes.buffer).setUint32(40, extentCount, true);
  const head = withCheck(sha256, bytes);
  if (arithmetic === undefined) return head;
  const named = { extent: ARITHMETIC_INDEX, digest: fromHex(arithmetic) };
  return joinBytes([head, encodeRecords(sha256, [named])]);
}

export function journalRecords(sha256: Sha256, extents: readonly StoredExtent[]): Uint8Array {
  return encodeRecords(sha256, extents);
}

// No bytes have this SHA-256. A version that does not know it reads the extent back, and recomputes it.
const NOT_STORED = new Uint8Array(32);

/** Records that these extents have to be recomputed, whatever earlier records say. */
export function lostRecords(sha256: Sha256, extents: readonly OutputExtentIndex[]): Uint8Array {
  const records = extents.map((extent) => ({ extent, digest: NOT_STORED }));
  return encodeRecords(sha256, records);
}

function encodeRecords(
  sha256: Sha256,
  extents: readonly { readonly extent: number; readonly digest: Uint8Array }[],
): Uint8Array {
  const bytes = new Uint8Array(extents.length * RECORD_BYTES);
  extents.forEach(({ extent, digest }, index) => {
    const record = bytes.subarray(index * RECORD_BYTES, (index + 1) * RECORD_BYTES);
    new DataView(record.buffer, record.byteOffset).setUint32(0, extent, true);
    record.set(digest, 4);
    withCheck(sha256, record);
  });
  return bytes;
}

function withCheck(sha256: Sha256, bytes: Uint8Array): Uint8Array {
  const body = bytes.subarray(0, bytes.length - 4);
  bytes.set(sha256(body).subarray(0, 4), body.length);
  return bytes;
}

function isWhole(sha256: Sha256, bytes: Uint8Array): boolean {
  const body = bytes.subarray(0, bytes.length - 4);
  const check = sha256(body);
  return bytes.subarray(body.length).every((byte, index) => byte === check[index]);
}

interface ExtentJournal {
  /** The digest of each stored extent, by its index; the last record of an extent counts. */
  readonly extents: Map<OutputExtentIndex, Uint8Array>;
  /** As in `journalHead`. */
  readonly arithmetic: string | undefined;
  /** Length of the head and the whole records: what follows is a torn tail. */
  readonly wholeBytes: number;
}

/** The id of the output in a journal; undefined if it is torn, or not a journal. */
export function journalOutput(sha256: Sha256, journal: Uint8Array): Uint8Array | undefined {
  const head = journal.subarray(0, HEAD_BYTES);
  const isOurs = MAGIC.every((byte, index) => byte === head[index]);
  if (head.length < HEAD_BYTES || !isOurs || !isWhole(sha256, head)) return undefined;
  return head.slice(MAGIC.length, MAGIC.length + 32);
}

/** Undefined if it is not a journal of the output `id` with `extentCount` extents. */
export function readExtentJournal(
  sha256: Sha256,
  bytes: Uint8Array,
  id: Uint8Array,
  extentCount: number,
): ExtentJournal | undefined {
  const head = bytes.subarray(0, HEAD_BYTES);
  const expected = journalHead(sha256, id, extentCount);
  if (head.length < HEAD_BYTES || expected.some((byte, index) => byte !== head[index])) {
    return undefined;
  }
  const extents = new Map<OutputExtentIndex, Uint8Array>();
  let arithmetic: string | undefined;
  let at = HEAD_BYTES;
  for (; at + RECORD_BYTES <= bytes.length; at += RECORD_BYTES) {
    const record = bytes.subarray(at, at + RECORD_BYTES);
    if (!isWhole(sha256, record)) break;
    const index = new DataView(record.buffer, record.byteOffset).getUint32(0, true);
    if (index === ARITHMETIC_INDEX && at === HEAD_BYTES) {
      arithmetic = hex(record.subarray(4, 36));
      continue;
    }
    const extent = outputExtentIndex(index, extentCount);
    if (extent === undefined) break;
    const digest = record.slice(4, 36);
    if (digest.some((byte) => byte !== 0)) extents.set(extent, digest);
    else extents.delete(extent);
  }
  return { extents, arithmetic, wholeBytes: at };
}
