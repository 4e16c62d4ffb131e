/**
 * Locates the entries of a ZIP archive that stores them uncompressed, as torch.save does.
 *
 *   end of the file ──▶ findDirectory ──▶ parseDirectory ──▶ entries;  local header ──▶ dataOffset
 *
 * The format is PKWARE's APPNOTE.TXT, sections 4.3 and 4.5.3.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { SourceFile, SourceRange } from '../checkpoint.ts';
import { decodeUtf8 } from '../config.ts';
import { checkpointFaults as faults } from '../faults.ts';

const LOCAL_HEADER = 0x04034b50;
const DIRECTORY_ENTRY = 0x02014b50;
const END = 0x06054b50;
const END_64 = 0x06064b50;
const LOCATOR_64 = 0x07064b50;
export const LOCAL_HEADER_BYTES = 30;
const ENTRY_BYTES = 46;
const END_BYTES = 22;
const END_64_BYTES = 56;
const LOCATOR_BYTES = 20;
/** The three end records and the longest comment. */
export const TAIL_BYTES: number = END_64_BYTES + LOCATOR_BYTES + END_BYTES + 0xffff;
// An entry takes about 120 bytes.
const DIRECTORY_BYTES_MAX = 16_000_000;
/** In a field of 32 bits: the value is in the ZIP64 extra field. */
const SEE_64 = 0xffffffff;

export interface ZipEntry {
  readonly headerOffset: number;
  readonly bytes: number;
}

export function damaged(file: string, why: string): never {
  throw new FaultError(faults.pytorchDamaged, { file, why });
}

/** Little-endian integers; reading past the end is a fault. */
function integersOf(file: string, bytes: Uint8Array) {
  return (at: number, width: number): number => {
    if (at < 0 || at + width > bytes.length) damaged(file, 'a record of its archive is cut off');
    return bytes.subarray(at, at + width).reduceRight((value, byte) => value * 256 + byte, 0);
  };
}

export function isZip(start: Uint8Array): boolean {
  return start.length >= 4 && integersOf('', start)(0, 4) === LOCAL_HEADER;
}

/** @param tail the last TAIL_BYTES of the file, or all of it */
export function findDirectory({ file, bytes: size }: SourceFile, tail: Uint8Array): SourceRange {
  const int = integersOf(file, tail);
  const isEnd = (at: number): boolean =>
    int(at, 4) === END && at + END_BYTES + int(at + 20, 2) === tail.length;
  let end = tail.length - END_BYTES;
  while (end >= 0 && !isEnd(end)) end--;
  if (end < 0) damaged(file, 'the end of its archive is missing');
  let [bytes, offset] = [int(end + 12, 4), int(end + 16, 4)];
  const locator = end - LOCATOR_BYTES;
  if (locator >= 0 && int(locator, 4) === LOCATOR_64) {
    const end64 = int(locator + 8, 8) - (size - tail.length);
    if (int(end64, 4) !== END_64) damaged(file, 'its ZIP64 record is missing');
    [bytes, offset] = [int(end64 + 40, 8), int(end64 + 48, 8)];
  }
  if (offset + bytes > size) damaged(file, 'the directory of its archive is outside the file');
  if (bytes > DIRECTORY_BYTES_MAX) {
    const why = `the directory of its archive has ${bytes} bytes, the limit is ${DIRECTORY_BYTES_MAX}`;
    throw new FaultError(faults.pickleOnly, { file, why });
  }
  return { file, offset, bytes };
}

/** The entries by name, without the archive's top folder. */
export function parseDirectory(file: string, directory: Uint8Array): Map<string, ZipEntry> {
  const int = integersOf(file, directory);
  const entries = new Map<string, ZipEntry>();
  for (let at = 0; at < directory.length;) {
    if (int(at, 4) !== DIRECTORY_ENTRY) damaged(file, 'the directory of its archive is invalid');
    const isEncrypted = int(at + 8, 2) % 2 === 1;
    if (isEncrypted || int(at + 10, 2) !== 0) {
      throw new FaultError(faults.pickleOnly, {
        file,
        why: 'its archive is compressed or encrypted',
      });
    }
    const extras = at + ENTRY_BYTES + int(at + 28, 2);
    const comment = extras + int(at + 30, 2);
    let extra = extras;
    while (extra < comment && int(extra, 2) !== 1) extra += 4 + int(extra + 2, 2);
    // The ZIP64 field has only the values that did not fit, in this order.
    let next = extra + 4;
    const [bytes = 0, stored, headerOffset = 0] = [24, 20, 42].map((field) => {
      if (int(at + field, 4) !== SEE_64) return int(at + field, 4);
      next += 8;
      return next > comment ? damaged(file, 'a ZIP64 field is missing') : int(next - 8, 8);
    });
    const name = decodeUtf8(directory.subarray(at + ENTRY_BYTES, extras))?.replace(/^[^/]*\//, '');
    if (name === undefined || entries.has(name) || stored !== bytes) {
      damaged(file, 'an entry of its archive is invalid or repeated');
    }
    entries.set(name, { headerOffset, bytes });
    at = comment + int(at + 32, 2);
  }
  return entries;
}

/** Where the entry's data starts; only the local header knows the length of its padding. */
export function dataOffset(directory: SourceRange, entry: ZipEntry, header: Uint8Array): number {
  const int = integersOf(directory.file, header);
  const offset = entry.headerOffset + LOCAL_HEADER_BYTES + int(26, 2) + int(28, 2);
  if (!isZip(header) || offset + entry.bytes > directory.offset) {
    damaged(directory.file, `its archive has no entry at byte ${entry.headerOffset}`);
  }
  return offset;
}
