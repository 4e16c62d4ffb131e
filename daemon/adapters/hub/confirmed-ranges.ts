/**
 * Confirms small ranges of a file, such as its header, by downloading them again.
 *
 * A hub has only the digest of the whole file, and a plan must not download that. A command may even finish without
 * it, if an earlier output has all blocks.
 */

import { createHash } from 'node:crypto';
import { differsFromEarlier } from '../../../proto/source-changed.ts';
import type { HubFile } from './hub-file.ts';
import { type HubRepository, readInto } from './hub-repository.ts';

// If the second download differs, the third one shows which of the two was wrong.
const DOWNLOADS_MAX = 2;

export class ConfirmedRanges {
  readonly #repository: HubRepository;
  /** By file and offset: the longest range that starts there. A growing header is read from its start each time. */
  readonly #confirmed = new Map<string, { readonly bytes: number; readonly digest: string }>();

  constructor(repository: HubRepository) {
    this.#repository = repository;
  }

  /** @throws FaultError QD-2514 if the hub has other bytes at this offset */
  async confirm(
    file: HubFile,
    offset: number,
    bytes: Uint8Array,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    const key = `${offset} ${file.file}`;
    const known = this.#confirmed.get(key);
    const start = known && known.digest === hash(bytes.subarray(0, known.bytes)) ? known.bytes : 0;
    const rest = bytes.subarray(start);
    if (rest.length === 0) return;
    const again = Buffer.alloc(rest.length);
    for (let download = 0; download < DOWNLOADS_MAX; download++) {
      await readInto(this.#repository, file, offset + start, again, signal);
      if (!again.equals(rest)) continue;
      this.#confirmed.set(key, { bytes: bytes.length, digest: hash(bytes) });
      return;
    }
    throw differsFromEarlier({ file: file.file, offset, bytes: bytes.length });
  }
}

function hash(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex');
}
