/**
 * Parses and checks a GGUF's header, so that the code after it can rely on every value.
 *
 *   first bytes of a file + its size ──▶ parseGguf ──▶ metadata, tensors with their offsets
 *
 * Pure: the caller reads the file and passes a longer prefix when asked to. Strict: anything that a
 * correct writer would not write is a fault with a code, the byte and the reason. The
 * limits are limits.ts, the format is docs/internals/gguf.md, writing is layout.ts.
 */

import { shellWord } from '../../../proto/encoding/escape.ts';
import type { FaultKind } from '../../../proto/fault.ts';
import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import { assert } from '../../util/assert.ts';
import type { BlockTypeName } from './block-types.ts';
import { blockTypeById } from './block-types.ts';
import { ggufFaults } from './faults.ts';
import { HeaderCursor, PrefixEnds } from './header-cursor.ts';
import type { PlacedTensor } from './layout.ts';
import {
  ALIGNMENT_DEFAULT,
  ALIGNMENT_MAX,
  DIMENSIONS_MAX,
  FIXED_BYTES,
  isAlignment,
  KEY_RECORD_BYTES_MIN,
  KEYS_MAX,
  NAME_BYTES_MAX,
  padded,
  SIZE_MAX,
  TENSOR_RECORD_BYTES_MIN,
  TENSORS_MAX,
} from './limits.ts';
import type { KeyValue, MetadataValue } from './metadata.ts';
import { fail, readMetadata, readName } from './read-metadata.ts';
import { byKey, readSplit, type SplitPart } from './split.ts';
import { tensorSize, withoutLastOnes } from './tensor-size.ts';

export interface GgufFile {
  readonly version: 2 | 3;
  readonly alignment: number;
  /** In the order of the file. */
  readonly metadata: readonly KeyValue[];
  /** The bytes of each key's value, in the order of the keys; views of the prefix. */
  readonly encoded: readonly Uint8Array[];
  /** In the order of the file, with absolute offsets. */
  readonly tensors: readonly PlacedTensor[];
  /** The end of the last tensor info; zeros follow up to `dataStart`. */
  readonly headerEnd: number;
  readonly dataStart: number;
  readonly fileBytes: number;
  /** Set if this file is a part of a split GGUF. */
  readonly split: SplitPart | undefined;
  /** Notices for the user about repaired values. */
  readonly notices: readonly string[];
}

/** One file of a GGUF, and its header. */
export interface GgufPart {
  readonly file: string;
  readonly gguf: GgufFile;
}

type ParseResult =
  /** Call again with at least the first `bytes` bytes. */
  | { readonly kind: 'need'; readonly bytes: number }
  | { readonly kind: 'gguf'; readonly gguf: GgufFile };

/**
 * Parses the header of a GGUF, version 2 or 3.
 * @param file its name, for faults
 * @param prefix the first bytes of the file, as many as the caller has
 * @throws FaultError QD-31xx; always the same for the same file, whatever the prefixes
 */
export function parseGguf(file: string, fileBytes: number, prefix: Uint8Array): ParseResult {
  assert(Number.isSafeInteger(fileBytes) && fileBytes >= 0, `${fileBytes} is no file size`);
  assert(fileBytes < SIZE_MAX - ALIGNMENT_MAX, 'no disk holds a file of this size');
  assert(prefix.length <= fileBytes, 'a prefix is part of its file');
  return parsePrefix(file, fileBytes, prefix, parse);
}

/**
 * Like parseGguf, for a file that may end before its tensors do, because it is still written:
 * `fileBytes` is then the size that its header asks for.
 */
export function parseGrowingGguf(file: string, prefix: Uint8Array): ParseResult {
  return parsePrefix(file, SIZE_MAX - ALIGNMENT_MAX - 1, prefix, parseGrowing);
}

function parsePrefix(
  file: string,
  fileBytes: number,
  prefix: Uint8Array,
  read: (cursor: HeaderCursor) => GgufFile,
): ParseResult {
  try {
    return { kind: 'gguf', gguf: read(new HeaderCursor(file, fileBytes, prefix)) };
  } catch (error) {
    if (error instanceof FaultError) throw pieceFault(file, error) ?? error;
    if (!(error instanceof PrefixEnds)) throw error;
    // At least twice the bytes each time, so that all attempts together cost as much as two.
    const bytes = Math.min(fileBytes, Math.max(error.bytes, 2 * prefix.length));
    assert(bytes > prefix.length, 'a longer prefix is asked for, or the caller would ask for ever');
    return { kind: 'need', bytes };
  }
}

function parse(cursor: HeaderCursor): GgufFile {
  const gguf = parseGrowing(cursor);
  const { fileBytes } = cursor;
  checkEnd(cursor, gguf);
  return { ...gguf, fileBytes };
}

function parseGrowing(cursor: HeaderCursor): GgufFile {
  checkMagic(cursor);
  const version = readVersion(cursor);
  const tensorCount = readEntries(cursor, 'tensors', TENSORS_MAX, TENSOR_RECORD_BYTES_MIN);
  const keyCount = readEntries(cursor, 'keys', KEYS_MAX, KEY_RECORD_BYTES_MIN);
  const { metadata, encoded, notices } = readMetadata(cursor, keyCount);
  const values = byKey(metadata);
  const alignment = readAlignment(cursor, values);
  const split = readSplit(cursor.file, values, tensorCount);
  checkArchitecture(cursor, values, split);
  const infos = readTensorInfos(cursor, tensorCount, alignment);
  const headerEnd = cursor.at;
  const dataStart = padded(headerEnd, alignment);
  const tensors = infos.map((tensor) => ({ ...tensor, offset: dataStart + tensor.offset }));
  const fileBytes = padded(dataEnd({ tensors, headerEnd }), alignment);
  const places = { tensors, headerEnd, dataStart, fileBytes };
  return { version, alignment, metadata, encoded, ...places, split, notices };
}

const MAGIC = 'GGUF';

function checkMagic(cursor: HeaderCursor): void {
  const found = String.fromCharCode(...cursor.raw(Math.min(MAGIC.length, cursor.fileBytes)));
  if (found !== MAGIC) {
    const more = cursor.raw(Math.min(BEGINNING_BYTES, cursor.fileBytes) - found.length);
    refuseOther(cursor.file, found + String.fromCharCode(...more));
  }
  // Takes the fixed part at once, so that a very short file is reported as truncated, not as a wrong count.
  if (cursor.fileBytes < FIXED_BYTES) cursor.take(FIXED_BYTES - found.length);
}

function readVersion(cursor: HeaderCursor): 2 | 3 {
  const byte = cursor.at;
  const version = cursor.u32();
  if (version === 2 || version === 3) return version;
  // A small number in the upper half is a small number in the other byte order.
  const swapped = version !== 0 && version % 2 ** 16 === 0;
  const why = swapped ? 'the file is big-endian' : `version ${version}`;
  fail(cursor, ggufFaults.unsupportedVersion, { byte, why });
}

/** One of the two counts of the fixed part, checked against the bytes that are left. */
function readEntries(
  cursor: HeaderCursor,
  what: string,
  most: number,
  recordBytesMin: number,
): number {
  const byte = cursor.at;
  const fitting = Math.floor(Math.max(0, cursor.fileBytes - FIXED_BYTES) / recordBytesMin);
  const count = cursor.length(fitting);
  if (count === undefined) {
    const why = `${cursor.u64At(byte)} ${what} where at most ${fitting} fit`;
    fail(cursor, ggufFaults.impossibleCount, { byte, why });
  }
  if (count > most)
    fail(cursor, ggufFaults.overLimit, { byte, why: `${count} ${what} of ${most}` });
  return count;
}

function readAlignment(cursor: HeaderCursor, values: ReadonlyMap<string, MetadataValue>): number {
  const key = 'general.alignment';
  const value = values.get(key);
  if (value === undefined) return ALIGNMENT_DEFAULT;
  if (value.type !== 'u32') {
    fail(cursor, ggufFaults.badAlignment, { key, why: `it is of type ${value.type}` });
  }
  if (!isAlignment(value.value)) {
    fail(cursor, ggufFaults.badAlignment, { key, why: `it is ${value.value}` });
  }
  return value.value;
}

function checkArchitecture(
  cursor: HeaderCursor,
  values: ReadonlyMap<string, MetadataValue>,
  split: SplitPart | undefined,
): void {
  const key = 'general.architecture';
  const architecture = values.get(key);
  if (architecture === undefined) {
    // Later parts of a split file have no metadata of the model, and neither has an importance matrix.
    const kind = values.get('general.type');
    const isImportance = kind?.type === 'string' && kind.value === 'imatrix';
    if (isImportance || (split !== undefined && split.part > 0)) return;
    fail(cursor, ggufFaults.badArchitecture, { key, why: 'the key is missing' });
  }
  if (architecture.type !== 'string') {
    fail(cursor, ggufFaults.badArchitecture, { key, why: `it is of type ${architecture.type}` });
  }
  if (architecture.value === '')
    fail(cursor, ggufFaults.badArchitecture, { key, why: 'it is empty' });
}

/** The tensor infos, with offsets from the start of the data; each starts where the one before it ends. */
function readTensorInfos(cursor: HeaderCursor, count: number, alignment: number): PlacedTensor[] {
  const tensors: PlacedTensor[] = [];
  const seen = new Set<string>();
  let end = 0;
  for (let i = 0; i < count; i++) {
    const tensor = readTensorInfo(cursor, seen, end, alignment);
    end = tensor.offset + padded(tensor.bytes, alignment);
    tensors.push(tensor);
  }
  return tensors;
}

function readTensorInfo(
  cursor: HeaderCursor,
  seen: Set<string>,
  expected: number,
  alignment: number,
): PlacedTensor {
  const name = readTensorName(cursor, seen);
  const written = readShape(cursor, name);
  // llama.cpp pads every shape to four dimensions since v1.2.0, and drops such 1s before that.
  const shape = withoutLastOnes(written);
  const padding = shape.length < written.length && { dimensions: written.length };
  const type = readBlockType(cursor, name);
  const size = tensorSize(shape, type);
  const byte = cursor.at;
  if (!size.ok) fail(cursor, ggufFaults.badShape, { tensor: name, byte, why: size.why });
  const offset = cursor.u64();
  if (offset !== BigInt(expected)) {
    const why = offsetComplaint(offset, BigInt(expected), BigInt(alignment));
    fail(cursor, ggufFaults.badOffset, { tensor: name, byte, why });
  }
  // The offset of the data is not known yet, but a file is never shorter than its data.
  if (expected + size.bytes > cursor.fileBytes) {
    const why = `${size.bytes} bytes at ${expected} of the data, the file has ${cursor.fileBytes}`;
    fail(cursor, ggufFaults.outsideFile, { tensor: name, byte, why });
  }
  return { name, shape, ...padding, type, offset: expected, bytes: size.bytes };
}

function offsetComplaint(offset: bigint, expected: bigint, alignment: bigint): string {
  const place = `offset ${offset} instead of ${expected}`;
  if (offset % alignment !== 0n) return `${place}, not a multiple of the alignment ${alignment}`;
  return offset < expected ? `${place}, inside the previous tensor` : `${place}, after a gap`;
}

function readTensorName(cursor: HeaderCursor, seen: Set<string>): string {
  const byte = cursor.at;
  const name = readName(cursor, NAME_BYTES_MAX, ggufFaults.badTensorName);
  if (seen.has(name)) fail(cursor, ggufFaults.duplicateTensor, { tensor: name, byte });
  seen.add(name);
  return name;
}

function readShape(cursor: HeaderCursor, tensor: string): number[] {
  const byte = cursor.at;
  const dimensions = cursor.u32();
  if (dimensions < 1 || dimensions > DIMENSIONS_MAX) {
    const why = `${dimensions} dimensions instead of 1 to ${DIMENSIONS_MAX}`;
    fail(cursor, ggufFaults.badShape, { tensor, byte, why });
  }
  const shape: number[] = [];
  for (let i = 0; i < dimensions; i++) {
    const start = cursor.at;
    const elements = cursor.length(SIZE_MAX);
    if (elements === undefined || elements === 0) {
      const why = `a dimension of ${cursor.u64At(start)}`;
      fail(cursor, ggufFaults.badShape, { tensor, byte: start, why });
    }
    shape.push(elements);
  }
  return shape;
}

function readBlockType(cursor: HeaderCursor, tensor: string): BlockTypeName {
  const byte = cursor.at;
  const id = cursor.u32();
  const type = blockTypeById(id);
  if (type === undefined) {
    fail(cursor, unknownTypeFault(id), { tensor, byte, why: `type ${id}` });
  }
  return type;
}

const PTQ1_0 = 143;

function unknownTypeFault(id: number): FaultKind {
  if (id === PTQ1_0) {
    return {
      ...ggufFaults.unknownBlockType,
      what: "a tensor has llama.cpp's block type PTQ1_0, which quantd cannot read",
      remedies: [step("use the model's checkpoint, or a GGUF of another type")],
    };
  }
  // ik_llama.cpp numbers its own types from 133, and those with interleaved rows from 202.
  const isOfIk = (id >= 133 && id <= 158) || (id >= 202 && id <= 399);
  if (!isOfIk) return ggufFaults.unknownBlockType;
  return {
    ...ggufFaults.unknownBlockType,
    what: 'a tensor has a block type of ik_llama.cpp, and only that program reads the file',
    remedies: [step('use a GGUF that was made for llama.cpp')],
  };
}

function dataEnd({ tensors, headerEnd }: Pick<GgufFile, 'tensors' | 'headerEnd'>): number {
  const last = tensors.at(-1);
  return last === undefined ? headerEnd : last.offset + last.bytes;
}

/**
 * Checks that the file ends after the last tensor, with or without its padding.
 * @param wanted its size with that padding
 */
function checkEnd(cursor: HeaderCursor, { tensors, fileBytes: wanted, split }: GgufFile): void {
  const { fileBytes } = cursor;
  // Offsets are consecutive, so the incomplete tensor is the last that starts inside the file.
  const cut = tensors.find(({ offset, bytes }) => offset + bytes > fileBytes);
  if (cut !== undefined) {
    const why = `it needs ${cut.offset + cut.bytes} bytes, the file has ${fileBytes}`;
    fail(cursor, ggufFaults.outsideFile, { tensor: cut.name, byte: cut.offset, why });
  }
  if (fileBytes > wanted && split !== undefined && split.parts > 1) {
    const why = `part ${split.part + 1} of ${split.parts} ends at byte ${wanted} of ${fileBytes}`;
    fail(cursor, ggufFaults.joinedParts, { byte: wanted, why });
  }
  if (fileBytes > wanted) {
    const why = `${fileBytes - wanted} bytes more than there should be`;
    fail(cursor, ggufFaults.trailingBytes, { byte: wanted, why });
  }
}

// Recognizes files that contain a GGUF or a piece of one, but are not valid GGUFs.

const LFS_POINTER = 'version https://git-lfs.github.com/spec/';
const BEGINNING_BYTES = LFS_POINTER.length;

// The formats before GGUF: their magic was a number, so its letters are reversed in the file.
const LEGACY_MAGICS: readonly string[] = ['lmgg', 'tjgg', 'fmgg', 'algg', 'GGML', 'GGJT', 'GGMF'];

/** @param beginning the first `BEGINNING_BYTES` bytes, one character each, or all that there are */
function refuseOther(file: string, beginning: string): never {
  const fail = (why: string, hint?: string): never => {
    const place = beginning === '' ? {} : { byte: 0 };
    const detail = { file, ...place, why, hint };
    throw new FaultError(ggufFaults.notGguf, detail);
  };
  if (beginning === LFS_POINTER) throw new FaultError(ggufFaults.lfsPointer, { file });
  if (beginning === '') return fail('it is empty');
  if (/^\s*<(!doctype|html)/i.test(beginning)) {
    return fail(
      'it is a web page',
      'download the file itself, not the page about it: hf download REPO FILE',
    );
  }
  const magic = beginning.slice(0, 4);
  if (LEGACY_MAGICS.includes(magic)) {
    return fail('it is in the old GGML format; ask its publisher for a GGUF');
  }
  return fail(`it starts with ${JSON.stringify(magic)} instead of "GGUF"`);
}

// The names that publishers give to pieces of a file split for the hub's 50 GB limit.
const PIECE = /^(.+?)([.-](?:part|split-?))(\d+of\d+|[a-z]|\d+)$/i;

/** The fault for an unreadable file with the name of a piece; undefined for other names. */
function pieceFault(file: string, { kind }: FaultError): FaultError | undefined {
  const [, whole, mark] = PIECE.exec(file) ?? [];
  if (whole === undefined || kind === ggufFaults.lfsPointer) return undefined;
  const name = whole.replace(/^.*[/\\]/, '');
  const joined = name.replace(/(\.gguf)?$/, '.gguf');
  const pieces = `${shellWord(`${name}${mark}`)}*`;
  const hint = `join all pieces in their order: cat ${pieces} > ${shellWord(joined)}`;
  return new FaultError(ggufFaults.cutPart, { file, remedies: [step(hint)] });
}
