/**
 * Hashes a file on another machine while it is uploaded, so that it crosses the network once.
 *
 * If it lacks the lockfile's digest, the last read fails, and the storage never gets a complete file.
 */

import { createHash, type Hash } from 'node:crypto';
import { FaultError } from '../../../../proto/fault.ts';
import type { SentFile } from '../../../ports/index.ts';
import { DiskBlob, type Read } from '../connection/disk-blob.ts';
import { hubFaults } from '../hub-faults.ts';
import { unexpected } from './lfs-batch.ts';

interface Prefix {
  readonly hash: Hash;
  end: number;
}

/** Parts must be read in order. Each may be read again until it is accepted. */
export class CheckedReader {
  readonly #file: SentFile;
  readonly #signal: AbortSignal;
  #accepted: Prefix = { hash: createHash('sha256'), end: 0 };
  #current: Prefix = this.#accepted;

  constructor(file: SentFile, signal: AbortSignal) {
    this.#file = file;
    this.#signal = signal;
  }

  /** @throws FaultError QD-2523 */
  readonly read: Read = async (offset, into) => {
    const { file, bytes, sha256, machine, read } = this.#file;
    if (offset === this.#accepted.end) {
      this.#current = { hash: this.#accepted.hash.copy(), end: offset };
    }
    const prefix = this.#current;
    await read(offset, into, this.#signal);
    // An abandoned attempt may still be reading.
    if (prefix !== this.#current || prefix.end !== offset) return;
    prefix.hash.update(into);
    prefix.end += into.length;
    if (prefix.end < bytes || digestOf(prefix) === sha256) return;
    const why = `${machine} sends ${digestOf(prefix)}, the lockfile says ${sha256}`;
    throw new FaultError(hubFaults.otherBytes, { file, why });
  };

  /** Moves on to the next part. @returns the digest of the file up to `end` */
  accept(end: number): string {
    if (this.#current.end !== end) {
      throw unexpected(this.#file, 'a response before the upload was complete');
    }
    this.#accepted = this.#current;
    return digestOf(this.#accepted);
  }

  /** Reads a part that an earlier run has sent, and accepts it if that run saw the same bytes. */
  async skip(end: number, prefixDigest: string | undefined): Promise<boolean> {
    await new DiskBlob(this.read, this.#accepted.end, end).stream().pipeTo(new WritableStream());
    if (digestOf(this.#current) !== prefixDigest) return false;
    this.accept(end);
    return true;
  }
}

function digestOf({ hash }: Prefix): string {
  return hash.copy().digest('hex');
}
