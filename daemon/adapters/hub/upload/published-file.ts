/** Reads a file of a repository by ranges, and stores none of it. */

import { createHash, type Hash } from 'node:crypto';
import type { ReleaseFile } from '../../../ports/release.ts';
import type { HubFile } from '../hub-file.ts';
import { type HubRepository, readInto } from '../hub-repository.ts';

const BLOCK_BYTES: number = 8 * 1024 * 1024;
const BLOCKS_AHEAD = 4;
// Headers and sampled rows are shorter, so nothing is read ahead for them.
const SEQUENTIAL_BYTES_MIN: number = 2 * BLOCK_BYTES;

export class HubReleaseFile implements ReleaseFile {
  readonly bytes: number;
  readonly #repository: HubRepository;
  readonly #file: HubFile;
  readonly #closed = new AbortController();
  readonly #signal: AbortSignal;
  readonly #blocks = new Map<number, Promise<Uint8Array>>();
  /** The chains that `hash` has returned are only handles for these. */
  readonly #chains = new WeakMap<Uint8Array, Hash>();
  #sequence = { start: 0, end: 0 };

  constructor(repository: HubRepository, file: HubFile, signal: AbortSignal) {
    this.bytes = file.bytes;
    this.#repository = repository;
    this.#file = file;
    this.#signal = AbortSignal.any([signal, this.#closed.signal]);
  }

  readonly read: ReleaseFile['read'] = async (offset, into) => {
    const end = offset + into.length;
    const start = offset === this.#sequence.end ? this.#sequence.start : offset;
    this.#sequence = { start, end };
    if (offset - start < SEQUENTIAL_BYTES_MIN || end > this.bytes)
      return await readInto(this.#repository, this.#file, offset, into, this.#signal);
    for (let at = offset; at < end;) {
      const block = await this.#readBlock(Math.floor(at / BLOCK_BYTES));
      const part = block.subarray(at % BLOCK_BYTES).subarray(0, end - at);
      into.set(part, at - offset);
      at += part.length;
    }
  };

  readonly hash: ReleaseFile['hash'] = async (offset, lengths, chain) => {
    const whole = (chain && this.#chains.get(chain)) ?? createHash('sha256');
    const pieces: Uint8Array[] = [];
    let at = offset;
    for (const length of lengths) {
      const piece = createHash('sha256');
      for (const end = at + length; at < end;) {
        const part = new Uint8Array(Math.min(BLOCK_BYTES, end - at));
        await this.read(at, part);
        piece.update(part);
        whole.update(part);
        at += part.length;
      }
      pieces.push(piece.digest());
    }
    const next = new Uint8Array(0);
    this.#chains.set(next, whole);
    return { pieces, digest: whole.copy().digest(), chain: next };
  };

  async close(): Promise<void> {
    this.#closed.abort();
    this.#blocks.clear();
  }

  #readBlock(index: number): Promise<Uint8Array> {
    for (const known of this.#blocks.keys()) {
      if (known < index || known > index + BLOCKS_AHEAD) this.#blocks.delete(known);
    }
    const wanted = this.#download(index);
    const last = Math.min(index + BLOCKS_AHEAD, Math.ceil(this.bytes / BLOCK_BYTES) - 1);
    // A block reports its error when it is read.
    for (let next = index + 1; next <= last; next++) this.#download(next).catch(() => undefined);
    return wanted;
  }

  #download(index: number): Promise<Uint8Array> {
    const known = this.#blocks.get(index);
    if (known !== undefined) return known;
    const offset = index * BLOCK_BYTES;
    const block = new Uint8Array(Math.min(BLOCK_BYTES, this.bytes - offset));
    const reading = readInto(this.#repository, this.#file, offset, block, this.#signal);
    const downloaded = reading.then(() => block);
    this.#blocks.set(index, downloaded);
    return downloaded;
  }
}
