/**
 * Reads numbers and strings from a GGUF header, with bounds checks.
 *
 * There are two bounds: reading past the end of the file is a fault, and reading past the loaded prefix asks
 * for more. So a file gives the same fault whatever the prefix lengths.
 */

import { FaultError } from '../../../proto/fault.ts';
import { ggufFaults } from './faults.ts';
import { HEADER_BYTES_MAX, STRING_BYTES_MAX } from './limits.ts';
import { isUtf8, readUtf8Leniently } from './utf8.ts';

/** Thrown if the prefix ends before `bytes`; the reader catches it. */
export class PrefixEnds extends Error {
  override readonly name = 'PrefixEnds';
  readonly bytes: number;

  constructor(bytes: number) {
    super(`the prefix ends before byte ${bytes}`);
    this.bytes = bytes;
  }
}

export class HeaderCursor {
  readonly file: string;
  readonly fileBytes: number;
  /** Where the next value starts. */
  at = 0;
  /** Set if a text had bytes that are not UTF-8; the reader clears it. */
  repaired = false;
  readonly #prefix: Uint8Array;
  readonly #view: DataView;

  constructor(file: string, fileBytes: number, prefix: Uint8Array) {
    this.file = file;
    this.fileBytes = fileBytes;
    this.#prefix = prefix;
    this.#view = new DataView(prefix.buffer, prefix.byteOffset, prefix.byteLength);
  }

  get left(): number {
    return this.fileBytes - this.at;
  }

  /** Steps over `bytes` bytes and returns where they start; the prefix has all of them. */
  take(bytes: number): number {
    const start = this.at;
    if (bytes > this.left) {
      const why = `${bytes} more bytes are needed, ${this.left} are left`;
      throw new FaultError(ggufFaults.truncated, { file: this.file, byte: start, why });
    }
    const end = start + bytes;
    if (end > HEADER_BYTES_MAX) {
      const why = `it does not end within ${HEADER_BYTES_MAX} bytes`;
      throw new FaultError(ggufFaults.overLimit, { file: this.file, byte: start, why });
    }
    if (end > this.#prefix.length) throw new PrefixEnds(end);
    this.at = end;
    return start;
  }

  u8(): number {
    return this.#view.getUint8(this.take(1));
  }

  i8(): number {
    return this.#view.getInt8(this.take(1));
  }

  u16(): number {
    return this.#view.getUint16(this.take(2), true);
  }

  i16(): number {
    return this.#view.getInt16(this.take(2), true);
  }

  u32(): number {
    return this.#view.getUint32(this.take(4), true);
  }

  i32(): number {
    return this.#view.getInt32(this.take(4), true);
  }

  f32(): number {
    return this.#view.getFloat32(this.take(4), true);
  }

  f64(): number {
    return this.#view.getFloat64(this.take(8), true);
  }

  u64(): bigint {
    return this.#view.getBigUint64(this.take(8), true);
  }

  i64(): bigint {
    return this.#view.getBigInt64(this.take(8), true);
  }

  /** A new cursor over bytes that have been read. */
  over(bytes: Uint8Array): HeaderCursor {
    return new HeaderCursor(this.file, bytes.length, bytes);
  }

  /** The next bytes, as a view. */
  raw(bytes: number): Uint8Array {
    const start = this.take(bytes);
    return this.#prefix.subarray(start, start + bytes);
  }

  /** The bytes read since `start`, as a view. */
  since(start: number): Uint8Array {
    return this.#prefix.subarray(start, this.at);
  }

  /**
   * A length, u64, of at most `most`. Undefined if it is larger: `u64At` returns the exact number.
   * Two halves instead of a BigInt, because a tokenizer has a million of them.
   */
  length(most: number): number | undefined {
    const start = this.take(8);
    // Above 2^53 the sum is rounded, but stays above every limit.
    const size =
      this.#view.getUint32(start + 4, true) * 2 ** 32 + this.#view.getUint32(start, true);
    return size <= most ? size : undefined;
  }

  /** The u64 at a position that has been stepped over, exactly. */
  u64At(start: number): bigint {
    return this.#view.getBigUint64(start, true);
  }

  /** A value's text. Bytes that are not UTF-8 become U+FFFD and set `repaired`. */
  text(key: string): string {
    const start = this.skipText(key);
    return readUtf8Leniently(this.#prefix.subarray(start, this.at));
  }

  /** Steps over a text and returns where its bytes start; sets `repaired` as `text` does. */
  skipText(key: string): number {
    const length = this.at;
    const bytes = this.length(STRING_BYTES_MAX);
    if (bytes === undefined) {
      const why = `a string of ${this.u64At(length)} bytes; the limit is ${STRING_BYTES_MAX}`;
      throw new FaultError(ggufFaults.overLimit, { file: this.file, key, byte: length, why });
    }
    const start = this.take(bytes);
    // After the first repaired text no further check is needed.
    if (!this.repaired) this.repaired = !isUtf8(this.#prefix, start, this.at);
    return start;
  }
}
