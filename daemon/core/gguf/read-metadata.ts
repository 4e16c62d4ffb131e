/**
 * Reads the key–value part of a GGUF header.
 *
 *   cursor + number of keys ──▶ readMetadata ──▶ KeyValue[] + notices
 *
 * A count is rejected if the bytes that are left cannot contain this many. Read next: reader.ts.
 */

import { type FaultDetail, FaultError, type FaultKind } from '../../../proto/fault.ts';
import { ggufFaults } from './faults.ts';
import type { HeaderCursor } from './header-cursor.ts';
import { ARRAY_ELEMENTS_MAX, KEY_BYTES_MAX } from './limits.ts';
import type { ArrayValue, Elements, KeyValue, MetadataValue, ScalarValue } from './metadata.ts';
import { StoredElements } from './stored-elements.ts';
import { hasControl, readUtf8 } from './utf8.ts';
import { type ScalarType, valueBytes, valueTypeById } from './value-types.ts';

// A value's type, and that of an array's elements, is a u32.
const TYPE_BYTES = 4;

interface MetadataPart {
  readonly metadata: readonly KeyValue[];
  /** The bytes of each key's value, in the order of the keys; views of the prefix. */
  readonly encoded: readonly Uint8Array[];
  /** Notices for the user about repaired values. */
  readonly notices: readonly string[];
}

/** @throws FaultError QD-31xx with the key and the byte */
export function readMetadata(cursor: HeaderCursor, count: number): MetadataPart {
  const metadata: KeyValue[] = [];
  const encoded: Uint8Array[] = [];
  const notices: string[] = [];
  const seen = new Set<string>();
  const budget = { elements: ARRAY_ELEMENTS_MAX };
  for (let i = 0; i < count; i++) {
    const start = cursor.at;
    const key = readName(cursor, KEY_BYTES_MAX, ggufFaults.badKey);
    if (seen.has(key)) fail(cursor, ggufFaults.duplicateKey, { key, byte: start });
    seen.add(key);
    cursor.repaired = false;
    const typeStart = cursor.at;
    metadata.push({ key, value: readValue(cursor, key, budget) });
    encoded.push(cursor.since(typeStart + TYPE_BYTES));
    if (cursor.repaired) {
      notices.push(`${key} contains bytes that are not UTF-8; they are shown as U+FFFD`);
    }
  }
  return { metadata, encoded, notices };
}

export function fail(cursor: HeaderCursor, kind: FaultKind, detail: FaultDetail): never {
  throw new FaultError(kind, { file: cursor.file, ...detail });
}

/** A key, or the name of a tensor. */
export function readName(cursor: HeaderCursor, bytesMax: number, kind: FaultKind): string {
  const byte = cursor.at;
  const bytes = cursor.length(bytesMax);
  if (bytes === undefined || bytes === 0) {
    const why = `it has ${cursor.u64At(byte)} bytes instead of 1 to ${bytesMax}`;
    fail(cursor, kind, { byte, why });
  }
  const name = readUtf8(cursor.raw(bytes));
  if (name === undefined) fail(cursor, kind, { byte, why: 'it is not UTF-8' });
  if (hasControl(name)) {
    fail(cursor, kind, { byte, why: 'it contains a control character' });
  }
  return name;
}

function readValue(cursor: HeaderCursor, key: string, budget: { elements: number }): MetadataValue {
  const byte = cursor.at;
  const id = cursor.u32();
  const type = valueTypeById(id);
  if (type === undefined) {
    fail(cursor, ggufFaults.unknownValueType, { key, byte, why: `type ${id}` });
  }
  return type === 'array' ? readArray(cursor, key, budget) : readScalar(cursor, key, type);
}

function readScalar(cursor: HeaderCursor, key: string, type: ScalarType): ScalarValue {
  switch (type) {
    case 'string':
      return { type, value: cursor.text(key) };
    case 'bool':
      return { type, value: readBool(cursor, key) };
    case 'u64':
    case 'i64':
      return { type, value: cursor[type]() };
    default:
      return { type, value: cursor[type]() };
  }
}

function readBool(cursor: HeaderCursor, key: string): boolean {
  const byte = cursor.at;
  const stored = cursor.u8();
  if (stored > 1) fail(cursor, ggufFaults.badBool, { key, byte, why: `the byte ${stored}` });
  return stored === 1;
}

function readArray(cursor: HeaderCursor, key: string, budget: { elements: number }): ArrayValue {
  const byte = cursor.at;
  const id = cursor.u32();
  const of = valueTypeById(id);
  if (of === undefined) {
    fail(cursor, ggufFaults.unknownValueType, { key, byte, why: `elements of type ${id}` });
  }
  if (of === 'array') fail(cursor, ggufFaults.nestedArray, { key, byte });
  const count = readCount(cursor, key, of, budget);
  // If the prefix is too short, this asks for all of them at once.
  cursor.at = cursor.take(count * valueBytes[of]);
  switch (of) {
    case 'string':
      return { type: 'array', of, value: readTexts(cursor, key, count) };
    case 'bool':
      for (let i = 0; i < count; i++) readBool(cursor, key);
      cursor.at -= count;
      return { type: 'array', of, value: readPlain(cursor, of, count, (at) => at.u8() === 1) };
    case 'u64':
    case 'i64':
      return { type: 'array', of, value: readPlain(cursor, of, count, (at) => at[of]()) };
    default:
      return { type: 'array', of, value: readPlain(cursor, of, count, (at) => at[of]()) };
  }
}

/** An array's count, checked against the rest of the file and the limit for all arrays. */
function readCount(
  cursor: HeaderCursor,
  key: string,
  of: ScalarType,
  budget: { elements: number },
): number {
  const byte = cursor.at;
  const fitting = Math.floor(Math.max(0, cursor.left - 8) / valueBytes[of]);
  const count = cursor.length(fitting);
  if (count === undefined) {
    const why = `an array of ${cursor.u64At(byte)} elements where ${fitting} fit`;
    fail(cursor, ggufFaults.impossibleCount, { key, byte, why });
  }
  budget.elements -= count;
  if (budget.elements < 0) {
    const why = `more than ${ARRAY_ELEMENTS_MAX} array elements`;
    fail(cursor, ggufFaults.overLimit, { key, byte, why });
  }
  return count;
}

/** Elements of a fixed size: only their bytes are kept. */
function readPlain<Element>(
  cursor: HeaderCursor,
  of: ScalarType,
  count: number,
  read: (cursor: HeaderCursor) => Element,
): Elements<Element> {
  const again = cursor.over(cursor.raw(count * valueBytes[of]));
  return new StoredElements(count, (index) => {
    again.at = index * valueBytes[of];
    return read(again);
  });
}

function listStarts(cursor: HeaderCursor, key: string, count: number): Uint32Array {
  const starts = new Uint32Array(count);
  for (let i = 0; i < count; i++) {
    starts[i] = cursor.at;
    cursor.skipText(key);
  }
  return starts;
}

/** Strings are validated at once, and decoded when they are used. */
function readTexts(cursor: HeaderCursor, key: string, count: number): Elements<string> {
  const start = cursor.at;
  for (let i = 0; i < count; i++) cursor.skipText(key);
  const again = cursor.over(cursor.since(start));
  // Most readers of a header never look at its vocabulary.
  let starts: Uint32Array | undefined;
  return new StoredElements(count, (index) => {
    starts ??= listStarts(again, key, count);
    again.at = starts[index] ?? 0;
    return again.text(key);
  });
}
