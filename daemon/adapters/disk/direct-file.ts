/**
 * Direct I/O: writes and reads large pieces of a file, bypassing the page cache.
 *
 *   bytes at an offset ──▶ write ──▶ whole blocks of the file, on their way to the disk
 *
 * A copy through the page cache costs more than computing some of the blocks, and fills memory with bytes that
 * nobody reads. If a file system or an operating system refuses, this class does nothing and the caller's own
 * handle does all the I/O. The two never touch the same block: this class writes whole blocks of one piece, and
 * leaves the edges that two pieces may share to the caller.
 */

import { constants } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { codeOf } from '../../../proto/system-faults.ts';

/** Memory that a disk accepts directly; without it, everything goes through the page cache. */
export interface PageMemory {
  /** Zeroed, page-aligned memory. */
  memory?(bytes: number): ArrayBuffer;
  /** The offset of the bytes within their page. */
  pageOffset?(bytes: Uint8Array): number;
}

/** Bytes [from, to) of the file. */
interface Span {
  readonly from: number;
  readonly to: number;
}

// The usual blocks of file systems and pages of memory; a disk with larger blocks refuses.
const PAGE_BYTES = 4096;
// Smaller pieces are faster through the page cache.
const DIRECT_BYTES_MIN = 64 * 1024;
// Buffer for reads, and for bytes that are aligned differently in memory than in the file: large enough to keep
// a disk busy, and small enough for a processor's cache.
const BUFFER_BYTES = 1024 * 1024;
// As many as are needed to write and verify some outputs at the same time.
const BUFFERS_KEPT_MAX = 16;

const buffers: Uint8Array[] = [];

function takeBuffer(memory: Required<PageMemory>): Uint8Array {
  return buffers.pop() ?? new Uint8Array(memory.memory(BUFFER_BYTES));
}

function giveBack(buffer: Uint8Array): void {
  if (buffers.length < BUFFERS_KEPT_MAX) buffers.push(buffer);
}

/** Reads step by step. Two steps may be in use at a time: the third read overwrites the first. */
interface DirectReader {
  /**
   * Some bytes from `offset`, up to `end`; an empty array at the end of the file.
   * @returns undefined if this file cannot be read directly
   */
  read(offset: number, end: number): Promise<Uint8Array | undefined>;
  /** Call it when no read is running. */
  close(): void;
}

export class DirectFile {
  readonly #memory: Required<PageMemory>;
  #handle: FileHandle | undefined;

  private constructor(handle: FileHandle, memory: Required<PageMemory>) {
    this.#handle = handle;
    this.#memory = memory;
  }

  /**
   * @param access O_RDONLY or O_RDWR
   * @returns undefined if this file cannot be opened for direct access
   */
  static async open(
    path: string,
    access: number,
    { memory, pageOffset }: PageMemory,
  ): Promise<DirectFile | undefined> {
    // Only Linux has it, which the types do not know.
    const flag: number | undefined = constants.O_DIRECT;
    if (flag === undefined || memory === undefined || pageOffset === undefined) return undefined;
    try {
      return new DirectFile(await open(path, access | flag), { memory, pageOffset });
    } catch (error) {
      if (isRefusal(error)) return undefined;
      throw error;
    }
  }

  /** Writes the whole blocks that the bytes fill. @returns their range; the caller writes the rest */
  async write(offset: number, bytes: Uint8Array): Promise<Span> {
    const from = roundUp(offset);
    const end = offset + bytes.length;
    const to = end - (end % PAGE_BYTES);
    if (to - from < DIRECT_BYTES_MIN) return { from: offset, to: offset };
    const content = bytes.subarray(from - offset, to - offset);
    const isAligned = this.#memory.pageOffset(content) === 0;
    const written = isAligned ? await this.#put(from, content) : await this.#copy(from, content);
    return { from, to: from + written };
  }

  reader(): DirectReader {
    let current = takeBuffer(this.#memory);
    let other = takeBuffer(this.#memory);
    return {
      read: (offset, end) => {
        [current, other] = [other, current];
        return this.#get(offset, end, current);
      },
      close: () => {
        giveBack(current);
        giveBack(other);
      },
    };
  }

  async close(): Promise<void> {
    const handle = this.#handle;
    this.#handle = undefined;
    await handle?.close();
  }

  async #copy(from: number, content: Uint8Array): Promise<number> {
    const buffer = takeBuffer(this.#memory);
    try {
      for (let done = 0; ;) {
        const step = content.subarray(done, done + BUFFER_BYTES);
        buffer.set(step);
        const written = await this.#put(from + done, buffer.subarray(0, step.length));
        done += written;
        if (written < step.length || done === content.length) return done;
      }
    } finally {
      giveBack(buffer);
    }
  }

  async #get(offset: number, end: number, into: Uint8Array): Promise<Uint8Array | undefined> {
    const from = offset - (offset % PAGE_BYTES);
    const length = Math.min(into.length, roundUp(end) - from);
    if (length === 0) return into.subarray(0, 0);
    try {
      const got = await this.#handle?.read(into, 0, length, from);
      if (got === undefined) return undefined;
      return into.subarray(
        offset - from,
        Math.max(offset, Math.min(from + got.bytesRead, end)) - from,
      );
    } catch (error) {
      if (!isRefusal(error)) throw error;
      await this.close();
      return undefined;
    }
  }

  /** @returns the bytes written, in whole blocks; fewer than given only after a refusal */
  async #put(offset: number, blocks: Uint8Array): Promise<number> {
    for (let done = 0; ;) {
      if (this.#handle === undefined || done === blocks.length) return done;
      let written = 0;
      try {
        const length = blocks.length - done;
        ({ bytesWritten: written } = await this.#handle.write(blocks, done, length, offset + done));
      } catch (error) {
        if (!isRefusal(error)) throw error;
      }
      // The caller writes incomplete and refused blocks again.
      const whole = written - (written % PAGE_BYTES);
      if (whole === 0) {
        await this.close();
        return done;
      }
      done += whole;
    }
  }
}

function roundUp(offset: number): number {
  return Math.ceil(offset / PAGE_BYTES) * PAGE_BYTES;
}

/** The file system does not support it, or the disk has larger blocks; anything else is a fault. */
function isRefusal(error: unknown): boolean {
  return ['EINVAL', 'EOPNOTSUPP'].includes(codeOf(error));
}
