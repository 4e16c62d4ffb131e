/**
 * Encodes the key–value part of a GGUF header, in two passes.
 *
 *   KeyValue[] ──▶ metadataBytes (checks and measures) ──▶ writeMetadata (into the header)
 *
 * Measuring first allows one allocation for the header, however large the tokenizer is. The second
 * pass relies on the checks of the first.
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import { ggufFaults } from './faults.ts';
import {
  ARRAY_ELEMENTS_MAX,
  HEADER_BYTES_MAX,
  KEY_BYTES_MAX,
  KEYS_MAX,
  STRING_BYTES_MAX,
} from './limits.ts';
import type { ArrayValue, KeyValue, MetadataValue, NumberType, WideType } from './metadata.ts';
import { utf8Bytes, writeUtf8 } from './utf8.ts';
import { integerRanges, valueBytes, valueTypeIds, wideRanges } from './value-types.ts';

// Words with dots between them. Some architectures have a hyphen, and their keys start with the architecture
// (`nomic-bert.block_count`); a chat template's name may have capitals (`tokenizer.chat_template.toolUse`).
const KEY_PATTERN = /^[\w-]+(\.[\w-]+)*$/;

// A run lays out dozens of headers with the same vocabulary, so large arrays are measured and encoded only once.
const KEPT_ELEMENTS_MIN = 1024;
const largeArrays = new WeakMap<ArrayValue, { readonly bytes: number; encoded?: Uint8Array }>();

/** A buffer that is filled from its start. */
export interface ByteWriter {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  at: number;
}

/**
 * Bytes of the key–value part.
 * @throws FaultError for keys and values that the format does not allow or llama.cpp rejects
 */
export function metadataBytes(metadata: readonly KeyValue[]): number {
  if (metadata.length > KEYS_MAX) {
    throw new FaultError(ggufFaults.unwritableSize, { why: `${metadata.length} metadata keys` });
  }
  const seen = new Set<string>();
  let bytes = 0;
  let elements = 0;
  for (const { key, value, encoded } of metadata) {
    const keyBytes = encoded === undefined ? checkKey(key) : utf8Bytes(key);
    assert(keyBytes !== undefined, 'a key that was read is whole UTF-8');
    if (seen.has(key)) {
      throw new FaultError(ggufFaults.unwritableKey, { key, why: 'it appears twice' });
    }
    seen.add(key);
    bytes += 8 + keyBytes + 4 + (encoded?.length ?? measure(key, value));
    elements += value.type === 'array' ? value.value.length : 0;
  }
  if (elements > ARRAY_ELEMENTS_MAX) {
    throw new FaultError(ggufFaults.unwritableSize, { why: `${elements} array elements` });
  }
  return bytes;
}

/** Bytes of a new key; keys that were read from a file may have another form. */
function checkKey(key: string): number {
  // The pattern allows only ASCII, so the number of characters is the number of bytes.
  if (key.length > KEY_BYTES_MAX || !KEY_PATTERN.test(key)) {
    throw new FaultError(ggufFaults.unwritableKey, { key: key.slice(0, 80) });
  }
  return key.length;
}

function measure(key: string, value: MetadataValue): number {
  switch (value.type) {
    case 'array':
      return value.value.length < KEPT_ELEMENTS_MIN
        ? 12 + measureArray(key, value)
        : measureLargeArray(key, value);
    case 'string':
      return measureString(key, value.value);
    case 'bool':
      return 1;
    case 'u64':
    case 'i64':
      checkWide(key, value.type, value.value);
      return 8;
    default:
      checkNumber(key, value.type, value.value);
      return valueBytes[value.type];
  }
}

function measureLargeArray(key: string, array: ArrayValue): number {
  const bytes = largeArrays.get(array)?.bytes ?? 12 + measureArray(key, array);
  if (bytes > HEADER_BYTES_MAX) {
    throw new FaultError(ggufFaults.unwritableSize, { key, why: `an array of ${bytes} bytes` });
  }
  if (!largeArrays.has(array)) largeArrays.set(array, { bytes });
  return bytes;
}

/** Undefined for a small array. */
function encodeLargeArray(array: ArrayValue): Uint8Array | undefined {
  const known = largeArrays.get(array);
  if (known === undefined || known.encoded !== undefined) return known?.encoded;
  const bytes = new Uint8Array(known.bytes);
  writeArray({ bytes, view: new DataView(bytes.buffer), at: 0 }, array);
  known.encoded = bytes;
  return bytes;
}

function measureArray(key: string, array: ArrayValue): number {
  switch (array.of) {
    case 'string': {
      let bytes = 0;
      for (const text of array.value) bytes += measureString(key, text);
      return bytes;
    }
    case 'bool':
      return array.value.length;
    case 'u64':
    case 'i64':
      for (const wide of array.value) checkWide(key, array.of, wide);
      return 8 * array.value.length;
    default:
      for (const number of array.value) checkNumber(key, array.of, number);
      return valueBytes[array.of] * array.value.length;
  }
}

function measureString(key: string, text: string): number {
  const bytes = utf8Bytes(text);
  if (bytes === undefined) {
    throw new FaultError(ggufFaults.unwritableValue, {
      key,
      why: `a string with an unpaired surrogate: ${JSON.stringify(text.slice(0, 40))}`,
    });
  }
  if (bytes > STRING_BYTES_MAX) {
    throw new FaultError(ggufFaults.unwritableSize, { key, why: `a string of ${bytes} bytes` });
  }
  return 8 + bytes;
}

function checkNumber(key: string, type: NumberType, number: number): void {
  if (fits(type, number)) return;
  throw new FaultError(ggufFaults.unwritableValue, {
    key,
    why: `${number} is not a valid ${type}`,
  });
}

function fits(type: NumberType, number: number): boolean {
  // A number too large for f32 would silently become infinite. Rounding to the nearest is allowed.
  if (type === 'f32') return !Number.isFinite(number) || Number.isFinite(Math.fround(number));
  if (type === 'f64') return true;
  const [least, most] = integerRanges[type];
  return Number.isInteger(number) && number >= least && number <= most;
}

function checkWide(key: string, type: WideType, number: bigint): void {
  const [least, most] = wideRanges[type];
  if (number >= least && number <= most) return;
  throw new FaultError(ggufFaults.unwritableValue, {
    key,
    why: `${number} is not a valid ${type}`,
  });
}

/** Writes the metadata that `metadataBytes` has checked. */
export function writeMetadata(metadata: readonly KeyValue[], writer: ByteWriter): void {
  for (const { key, value, encoded } of metadata) {
    writeString(writer, key);
    writeU32(writer, valueTypeIds[value.type]);
    const known = encoded ?? (value.type === 'array' ? encodeLargeArray(value) : undefined);
    if (known === undefined) writeValue(writer, value);
    else writeBytes(writer, known);
  }
}

function writeBytes(writer: ByteWriter, bytes: Uint8Array): void {
  writer.bytes.set(bytes, writer.at);
  writer.at += bytes.length;
}

function writeValue(writer: ByteWriter, value: MetadataValue): void {
  switch (value.type) {
    case 'array':
      writeArray(writer, value);
      return;
    case 'string':
      writeString(writer, value.value);
      return;
    case 'bool':
      writeBool(writer, value.value);
      return;
    case 'u64':
    case 'i64':
      writeWide(writer, value.value);
      return;
    default:
      writeNumbers(writer, value.type, [value.value]);
  }
}

function writeArray(writer: ByteWriter, array: ArrayValue): void {
  writeU32(writer, valueTypeIds[array.of]);
  writeSize(writer, array.value.length);
  switch (array.of) {
    case 'string':
      for (const text of array.value) writeString(writer, text);
      return;
    case 'bool':
      for (const claim of array.value) writeBool(writer, claim);
      return;
    case 'u64':
    case 'i64':
      for (const number of array.value) writeWide(writer, number);
      return;
    default:
      writeNumbers(writer, array.of, array.value);
  }
}

const setters: Readonly<Record<NumberType, (view: DataView, at: number, n: number) => void>> = {
  u8: (view, at, n) => view.setUint8(at, n),
  i8: (view, at, n) => view.setInt8(at, n),
  u16: (view, at, n) => view.setUint16(at, n, true),
  i16: (view, at, n) => view.setInt16(at, n, true),
  u32: (view, at, n) => view.setUint32(at, n, true),
  i32: (view, at, n) => view.setInt32(at, n, true),
  f32: (view, at, n) => view.setFloat32(at, n, true),
  f64: (view, at, n) => view.setFloat64(at, n, true),
};

function writeNumbers(writer: ByteWriter, type: NumberType, numbers: Iterable<number>): void {
  const set = setters[type];
  const bytes = valueBytes[type];
  for (const number of numbers) {
    set(writer.view, writer.at, number);
    writer.at += bytes;
  }
}

function writeBool(writer: ByteWriter, claim: boolean): void {
  writer.bytes[writer.at++] = claim ? 1 : 0;
}

function writeWide(writer: ByteWriter, number: bigint): void {
  // The two's complement of a negative number is what the unsigned setter stores.
  writer.view.setBigUint64(writer.at, BigInt.asUintN(64, number), true);
  writer.at += 8;
}

/** A length and the UTF-8 bytes, without terminator. */
export function writeString(writer: ByteWriter, text: string): void {
  const start = writer.at + 8;
  const end = writeUtf8(text, writer.bytes, start);
  writeSize(writer, end - start);
  writer.at = end;
}

export function writeU32(writer: ByteWriter, number: number): void {
  writer.view.setUint32(writer.at, number, true);
  writer.at += 4;
}

/** A u64 from a number below 2^53. */
export function writeSize(writer: ByteWriter, size: number): void {
  assert(Number.isSafeInteger(size) && size >= 0, `${size} is no size`);
  writer.view.setUint32(writer.at, size % 2 ** 32, true);
  writer.view.setUint32(writer.at + 4, Math.floor(size / 2 ** 32), true);
  writer.at += 8;
}
