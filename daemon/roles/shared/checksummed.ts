/** The format of every stored intermediate result: the checksum of a body, then the body. */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { DIGEST_BYTES } from '../../../proto/peer/peer-messages.ts';
import { checksum } from '../../util/checksum.ts';

type Hash = (bytes: Uint8Array) => Promise<Uint8Array> | Uint8Array;
type Hashes = Readonly<Record<'checksum', Hash>>;

/** @param parts of the body, which is copied only once */
export function addChecksum(parts: readonly Uint8Array[]): Uint8Array {
  const file = joinBytes([new Uint8Array(DIGEST_BYTES), ...parts]);
  file.set(checksum(file.subarray(DIGEST_BYTES)));
  return file;
}

/** In hex, as the file states it. */
export function statedChecksum(file: Uint8Array): string {
  return file.subarray(0, DIGEST_BYTES).toHex();
}

/** Undefined if the file is missing or damaged. */
export async function checkedBody(
  file: Uint8Array | undefined,
  hashes: Hashes,
): Promise<Uint8Array | undefined> {
  if (file === undefined) return undefined;
  const body = file.subarray(DIGEST_BYTES);
  return (await isIntact(file, body, hashes)) ? body : undefined;
}

/** Whether the body matches the checksum at the start of its file. */
export async function isIntact(
  head: Uint8Array,
  body: Uint8Array,
  hashes: Hashes,
): Promise<boolean> {
  return (await hashes.checksum(body)).toHex() === statedChecksum(head);
}
