/**
 * The journal that records which extents of an output are on disk, with their digests.
 *
 *   begin: magic, output id, extent count ── then one record per stored extent ──▶ readExtentJournal
 *
 * Records are appended after the extents they refer to are durable. A torn tail (a crash while appending) is
 * dropped; a journal of another output is recognized by its id.
 *
 *   head    "QDRUNS3\n" (8) · output id (32) · extent count (u32) · check (4)
 *   record  extent index (u32) · SHA-256 of its bytes (32) · check (4)
 *
 * The first record may have the index 2^32 − 1, which is not an extent: then its digest names the kernels that
 * made the blocks (used-kernels.ts).
 *
 * A record with the index 2^32 − 2 names the download whose unverified bytes some blocks were made from, and one with a
 * zero digest says that those bytes have matched. Until then the journal lists no extent, except to a run that continues
 * that download.
 *
 * Formats 1 and 2 name their kernels by other self-tests, or not at all. Those compute today's blocks for the same ids,
 * so such a journal counts as naming none.
 *
 * `check` is the first four bytes of the SHA-256 of the record's other bytes.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import type { Sha256 } from '../ids/unit-id.ts';
import { type OutputExtentIndex, outputExtentIndex } from './extent-list.ts';

const MAGIC = new TextEncoder().encode('QDRUNS3\n');
const KNOWN_MAGIC = /^QDRUNS[123]\n$/;
const HEAD_BYTES = 8 + 32 + 4 + 4;
const RECORD_BYTES = 4 + 32 + 4;
const ARITHMETIC_INDEX = 2 ** 32 - 1;
const DOWNLOAD_INDEX = 2 ** 32 - 2;

export interface StoredExtent {
  readonly extent: OutputExtentIndex;
  readonly digest: Uint8Array;
}

/** @param arithmetic of the kernels, in hex */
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
  const named = { extent: ARITHMETIC_INDEX, digest: Uint8Array.fromHex(arithmetic) };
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

/** @param download its id, 64 hex digits; undefined records that it has been verified */
export function downloadRecord(sha256: Sha256, download: string | undefined): Uint8Array {
  const digest = download === undefined ? NOT_STORED : Uint8Array.fromHex(download);
  return encodeRecords(sha256, [{ extent: DOWNLOAD_INDEX, digest }]);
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
  /** Whether the extents still depend on the download that the caller continues. */
  readonly isUnverified: boolean;
  /** Length of the head and the records that count. What follows is torn, or comes from another download. */
  readonly wholeBytes: number;
}

type NamedKernels = Partial<Pick<ExtentJournal, 'arithmetic'>>;

/** A journal that names no kernels counts as made by today's, so that its finished file stays usable. */
export function hasSameKernels(found: NamedKernels, wanted: NamedKernels): boolean {
  return found.arithmetic === undefined || found.arithmetic === wanted.arithmetic;
}

/** The id of the output in a journal; undefined if it is torn, or not a journal. */
export function journalOutput(sha256: Sha256, journal: Uint8Array): Uint8Array | undefined {
  const head = journal.subarray(0, HEAD_BYTES);
  const isOurs = KNOWN_MAGIC.test(new TextDecoder().decode(head.subarray(0, MAGIC.length)));
  if (head.length < HEAD_BYTES || !isOurs || !isWhole(sha256, head)) return undefined;
  return head.slice(MAGIC.length, MAGIC.length + 32);
}

/**
 * Undefined if it is not a journal of the output `id` with `extentCount` extents.
 * @param continued the download that the caller continues, and so will verify
 */
export function readExtentJournal(
  sha256: Sha256,
  bytes: Uint8Array,
  id: Uint8Array,
  extentCount: number,
  continued?: string,
): ExtentJournal | undefined {
  const found = journalOutput(sha256, bytes);
  if (found === undefined || found.toHex() !== id.toHex()) return undefined;
  if (new DataView(bytes.buffer, bytes.byteOffset).getUint32(40, true) !== extentCount)
    return undefined;
  const { download, arithmetic: named, ...journal } = readRecords(sha256, bytes, extentCount);
  const arithmetic = MAGIC.every((byte, at) => byte === bytes[at]) ? named : undefined;
  if (download === undefined || download === continued)
    return { ...journal, arithmetic, isUnverified: download !== undefined };
  const wholeBytes = HEAD_BYTES + (named === undefined ? 0 : RECORD_BYTES);
  return { extents: new Map(), arithmetic, isUnverified: false, wholeBytes };
}

function readRecords(sha256: Sha256, bytes: Uint8Array, extentCount: number) {
  const extents = new Map<OutputExtentIndex, Uint8Array>();
  let arithmetic: string | undefined;
  let download: Uint8Array | undefined;
  let at = HEAD_BYTES;
  for (; at + RECORD_BYTES <= bytes.length; at += RECORD_BYTES) {
    const record = bytes.subarray(at, at + RECORD_BYTES);
    if (!isWhole(sha256, record)) break;
    const index = new DataView(record.buffer, record.byteOffset).getUint32(0, true);
    const digest = record.slice(4, 36);
    const extent = outputExtentIndex(index, extentCount);
    if (index === ARITHMETIC_INDEX && at === HEAD_BYTES) arithmetic = digest.toHex();
    else if (index === DOWNLOAD_INDEX) download = digest;
    else if (extent === undefined) break;
    else if (isZero(digest)) extents.delete(extent);
    else extents.set(extent, digest);
  }
  const unverified = download === undefined || isZero(download) ? undefined : download.toHex();
  return { extents, arithmetic, download: unverified, wholeBytes: at };
}

function isZero(digest: Uint8Array): boolean {
  return digest.every((byte) => byte === 0);
}
