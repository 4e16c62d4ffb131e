/** Computes git's object id of a file: SHA-1 (or -256) of `blob <bytes>`, a zero byte and the bytes. */

import { createHash } from 'node:crypto';

const SHA1_DIGITS = 40;

/**
 * @param parts of the content, in order, of `bytes` bytes in all
 * @param like the id to compare with: a repository uses only one kind
 */
export async function blobName(
  bytes: number,
  parts: AsyncIterable<Uint8Array>,
  { length }: { readonly length: number } = { length: SHA1_DIGITS },
): Promise<string> {
  const hash = createHash(length === SHA1_DIGITS ? 'sha1' : 'sha256').update(`blob ${bytes}\0`);
  for await (const part of parts) hash.update(part);
  return hash.digest('hex');
}
