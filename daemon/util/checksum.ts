/**
 * A checksum of 32 bytes that detects damage to intermediate results, many times faster than SHA-256.
 *
 * It is no protection against forgery, so nothing that is signed or published depends on it.
 */

import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';

// Files are named by their checksums, and two may differ in nothing but their headers.
const HEAD_BYTES = 4096;
const BLOCK_BYTES = 64 * 1024;

/** The SHA-256 of the head, followed by the CRC-32 of each block of the rest. */
export function checksum(bytes: Uint8Array): Uint8Array {
  const rest = bytes.subarray(HEAD_BYTES);
  const crcs = Uint32Array.from({ length: Math.ceil(rest.length / BLOCK_BYTES) }, (_, block) =>
    crc32(rest.subarray(block * BLOCK_BYTES, (block + 1) * BLOCK_BYTES)),
  );
  const hash = createHash('sha256').update(bytes.subarray(0, HEAD_BYTES)).update(crcs);
  return new Uint8Array(hash.digest());
}
