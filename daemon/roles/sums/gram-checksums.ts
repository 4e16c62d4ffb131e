/** Checks a stored Gram matrix. If this process has written it, a checksum finds damage in a tenth of the time of its SHA-256. */

import type { Kernels } from '../../ports/index.ts';

type Hashes = Pick<Kernels, 'sha256' | 'checksum'>;

// Enough for the Gram matrices of a few layers with many experts.
const KNOWN_MAX = 4096;

/** By digest, the oldest first. */
const checksums = new Map<string, string>();

export async function noteGram(digest: string, bytes: Uint8Array, kernels: Hashes): Promise<void> {
  checksums.set(digest, (await kernels.checksum(bytes)).toHex());
  const [oldest = ''] = checksums.keys();
  if (checksums.size > KNOWN_MAX) checksums.delete(oldest);
}

export async function isGramIntact(
  digest: string,
  bytes: Uint8Array,
  kernels: Hashes,
): Promise<boolean> {
  const known = checksums.get(digest);
  if (known === undefined) return (await kernels.sha256(bytes)).toHex() === digest;
  return (await kernels.checksum(bytes)).toHex() === known;
}
