/**
 * Encodes peer messages, and decodes untrusted bytes within the limits of peer.proto.
 *
 *   PeerMessage ──▶ encodePeerMessage ──▶ frame ──▶ decodePeerMessage ──▶ PeerMessage, or a fault
 *
 * A frame is refused at the first field that is too long, too many or of another type. Unknown fields are
 * skipped; of several messages or single fields the last counts, as always in protobuf.
 */

import protobuf from 'protobufjs/minimal.js';
import { tables as made } from '../../build/proto/peer.js';
import { joinBytes } from '../encoding/bytes.ts';
import { FaultError, reasonOf } from '../fault.ts';
import { peerFaults } from './peer-faults.ts';
import {
  type BlobName,
  type BlockReply,
  type BlockRequest,
  DIGEST_BYTES,
  type PeerMessage,
  type Request,
} from './peer-messages.ts';

/** A whole frame is in memory while it is decoded, one for each peer at a time. */
export const FRAME_BYTES_MAX: number = 64 * 1024;
/** A request for a block has the name of one blob: two digests and some numbers. */
export const BLOCK_REQUEST_BYTES_MAX = 256;
/** The fields in front of a block: a digest and a length. */
export const BLOCK_REPLY_BYTES_MAX = 64;
/** Fields of a frame, nested ones included: the largest lease has about 2000. */
const FIELDS_MAX = 4096;

/** A field as scripts/generate-proto.mjs reads it from peer.proto. */
export interface FieldTable {
  readonly id: number;
  readonly name: string;
  readonly key: string;
  readonly type: string;
  /** The type of a message. */
  readonly of?: string;
  readonly isList?: true;
  readonly isOptional?: true;
  readonly most?: number;
  readonly min?: number;
  readonly max?: number;
  readonly like?: string;
  readonly sentence?: true;
  readonly ascending?: true;
}

interface MessageTable {
  readonly fields: readonly FieldTable[];
  /** It holds one of its fields, which is of this kind. */
  readonly isUnion?: true;
  readonly kind?: string;
}

type Value = unknown;
type Fields = Readonly<Record<string, Value>>;

const tables = made as Readonly<Record<string, MessageTable>>;
const forms = new Map<string, RegExp>();

/** How many entries a list of a message may have; callers truncate longer ones. */
export function mostOf(message: string, key: string): number {
  const most = tableOf(message).fields.find((field) => field.key === key)?.most;
  if (most === undefined) throw new Error(`${message}.${key} is not a list`);
  return most;
}

/** The kind of result that a request gets. */
export function resultKindOf({ kind }: Request): string {
  const kinds = tableOf('Result').fields.map(({ of }) => tableOf(String(of)).kind);
  return kinds.includes(kind) ? kind : 'done';
}

/** One frame, without its length in front. */
export function encodePeerMessage(message: PeerMessage): Uint8Array {
  return encode('PeerMessage', message, FRAME_BYTES_MAX);
}

/** @throws FaultError, and nothing else, if it is not a message within its limits */
export function decodePeerMessage(frame: Uint8Array): PeerMessage {
  return decode('PeerMessage', frame, FRAME_BYTES_MAX) as PeerMessage;
}

export function encodeBlockRequest(request: BlockRequest): Uint8Array {
  return encode('BlockRequest', request, BLOCK_REQUEST_BYTES_MAX);
}

/** @throws FaultError if it is not a request, or leaves its limits or its blob */
export function decodeBlockRequest(frame: Uint8Array): BlockRequest {
  const request = decode('BlockRequest', frame, BLOCK_REQUEST_BYTES_MAX) as BlockRequest;
  const { blob, offset, bytes } = request;
  if (offset + bytes > blob.bytes) throw outOfLimits('offset', 'the block extends past its blob');
  if (endOf(blob) > Number.MAX_SAFE_INTEGER) {
    throw outOfLimits('blob.offset', 'the blob ends above 2^53');
  }
  return request;
}

function endOf(blob: BlobName): number {
  if (!('offset' in blob)) return 0;
  return blob.offset + (blob.kind === 'chain' ? blob.pieceBytes : blob.bytes);
}

export function encodeBlockReply(reply: BlockReply): Uint8Array {
  return encode('BlockReply', reply, BLOCK_REPLY_BYTES_MAX);
}

/** @throws FaultError */
export function decodeBlockReply(frame: Uint8Array): BlockReply {
  return decode('BlockReply', frame, BLOCK_REPLY_BYTES_MAX) as BlockReply;
}

function outOfLimits(path: string, why: string): FaultError {
  return new FaultError(peerFaults.fieldOutOfLimits, { key: path, why });
}

export function tableOf(name: string): MessageTable {
  const table = tables[name];
  if (table === undefined) throw new Error(`peer.proto has no message ${name}`);
  return table;
}

function encode(name: string, message: object, bytesMax: number): Uint8Array {
  const writer = protobuf.Writer.create();
  writeMessage(writer, tableOf(name), message as Fields);
  const frame = writer.finish();
  if (frame.length > bytesMax)
    throw new Error(`a ${name} of ${frame.length} bytes does not fit a frame`);
  return frame;
}

function writeMessage(writer: protobuf.Writer, table: MessageTable, message: Fields): void {
  if (table.isUnion !== undefined) {
    const { kind } = message;
    const field = table.fields.find(({ of }) => tableOf(String(of)).kind === kind);
    if (field === undefined) throw new Error(`peer.proto has no message for ${kind}`);
    writeField(writer, field, message);
    return;
  }
  for (const field of table.fields) {
    const value = message[field.key];
    if (value === undefined) continue;
    if (field.isList === undefined) writeField(writer, field, value);
    else if (isNumber(field)) writePacked(writer, field, value as readonly number[]);
    else for (const each of value as readonly Value[]) writeField(writer, field, each);
  }
}

const isNumber = ({ type }: FieldTable): boolean => type === 'uint32' || type === 'uint64';

function writePacked(writer: protobuf.Writer, { id }: FieldTable, values: readonly number[]): void {
  if (values.length === 0) return;
  writer.uint32((id << 3) | 2).fork();
  for (const value of values) writer.uint64(value);
  writer.ldelim();
}

function writeField(writer: protobuf.Writer, field: FieldTable, value: Value): void {
  const { type, of } = field;
  writer.uint32((field.id << 3) | wireTypeOf(type));
  if (type === 'message') {
    writeMessage(writer.fork(), tableOf(String(of)), value as Fields);
    writer.ldelim();
  } else if (type === 'string')
    writer.string(field.sentence ? cut(field, String(value)) : String(value));
  else if (type === 'bytes') writer.bytes(value as Uint8Array);
  else if (type === 'hex') writer.bytes(Uint8Array.fromHex(String(value)));
  else if (type === 'digests') writer.bytes(joinBytes(value as readonly Uint8Array[]));
  else if (type === 'double') writer.double(Number(value));
  else writer.uint64(Number(value));
}

function wireTypeOf(type: string): number {
  if (type === 'double') return 1;
  return ['bool', 'uint32', 'uint64'].includes(type) ? 0 : 2;
}

/** If it is truncated, only the end of what it quotes is missing. UTF-8 cannot encode half a surrogate pair. */
function cut({ max = 0 }: FieldTable, text: string): string {
  const kept = text.length <= max ? text : `${text.slice(0, max - 1)}…`;
  return kept.replace(/\p{Surrogate}/gu, '\ufffd');
}

interface Reading {
  readonly reader: protobuf.Reader;
  /** Fields so far: many tiny ones would take a hundred times their bytes in memory. */
  fields: number;
}

function decode(name: string, frame: Uint8Array, bytesMax: number): Value {
  if (frame.length > bytesMax) {
    const why = `${frame.length} bytes, at most ${bytesMax} are allowed`;
    throw new FaultError(peerFaults.frameTooLong, { why });
  }
  try {
    const reading = { reader: protobuf.Reader.create(frame), fields: 0 };
    return readMessage(reading, tableOf(name), frame.length, '');
  } catch (error) {
    if (error instanceof FaultError) throw error;
    throw new FaultError(peerFaults.notDecodable, { why: reasonOf(error) }, { cause: error });
  }
}

function readMessage(reading: Reading, table: MessageTable, end: number, path: string): Value {
  const { reader } = reading;
  const found: Record<string, Value> = table.kind === undefined ? {} : { kind: table.kind };
  while (reader.pos < end) {
    const { id, wireType } = readTag(reading);
    const field = table.fields.find((known) => known.id === id);
    if (field === undefined) reader.skipType(wireType);
    else readField(reading, field, wireType, found, pathTo(field, path));
  }
  if (reader.pos !== end) throw new RangeError('a field extends past its message');
  return table.isUnion === undefined ? complete(found, table, path) : oneOf(found, path);
}

function readTag(reading: Reading): { id: number; wireType: number } {
  reading.fields += 1;
  if (reading.fields > FIELDS_MAX) throw new RangeError(`more than ${FIELDS_MAX} fields`);
  const tag = reading.reader.uint32();
  const [id, wireType] = [tag >>> 3, tag & 7];
  // Groups are deprecated, and could be nested without limit.
  if (id === 0 || wireType === 3 || wireType === 4) throw new RangeError('it is not a field');
  return { id, wireType };
}

const pathTo = ({ name }: FieldTable, path: string): string =>
  path === '' ? name : `${path}.${name}`;

/** Of several messages protobuf keeps the last, and of an unknown one nothing. */
function oneOf({ of }: Fields, path: string): Value {
  if (of === undefined) throw outOfLimits(path || 'message', 'it is missing');
  return of;
}

function complete(found: Record<string, Value>, { fields }: MessageTable, path: string): Value {
  for (const field of fields) {
    if (field.isOptional === undefined) found[field.key] ??= absent(field, pathTo(field, path));
  }
  return found;
}

/** The value of a field that the message lacks, if it may. */
function absent(field: FieldTable, path: string): Value {
  if (field.isList !== undefined) return [];
  if (field.type === 'bool') return false;
  if (field.type === 'double') return 0;
  if (field.type === 'message') throw outOfLimits(path, 'it is missing');
  if (field.type === 'digests') return [];
  if (isNumber(field)) return checkNumber(field, 0, path);
  if (field.type === 'string') return checkText(field, '', path);
  return checkBytes(field, new Uint8Array(0), path);
}

function readField(
  reading: Reading,
  field: FieldTable,
  wireType: number,
  found: Record<string, Value>,
  path: string,
): void {
  const isPacked = field.isList !== undefined && isNumber(field) && wireType === 2;
  if (!isPacked && wireType !== wireTypeOf(field.type)) {
    throw outOfLimits(path, 'it has the wrong type');
  }
  if (field.isList !== undefined) {
    const list = (found[field.key] ?? []) as Value[];
    found[field.key] = list;
    readList(reading, field, isPacked, list, path);
    return;
  }
  const isUnion = field.type === 'message' && tableOf(String(field.of)).kind !== undefined;
  found[isUnion ? 'of' : field.key] = readValue(reading, field, path);
}

function readList(
  reading: Reading,
  field: FieldTable,
  isPacked: boolean,
  list: Value[],
  path: string,
): void {
  const { reader } = reading;
  const { most = 0, ascending } = field;
  const end = isPacked ? endOfBytes(reader) : reader.pos + 1;
  while (reader.pos < end) {
    if (list.length >= most) throw outOfLimits(path, `at most ${most} entries are allowed`);
    const value = readValue(reading, field, path);
    if (ascending && list.length > 0 && Number(value) <= Number(list.at(-1))) {
      throw outOfLimits(path, 'it is not in ascending order');
    }
    list.push(value);
  }
  if (isPacked && reader.pos !== end) throw new RangeError('a number extends past its list');
}

function endOfBytes(reader: protobuf.Reader): number {
  const length = reader.uint32();
  if (length > reader.len - reader.pos) throw new RangeError('a length extends past the frame');
  return reader.pos + length;
}

function readValue(reading: Reading, field: FieldTable, path: string): Value {
  const { reader } = reading;
  switch (field.type) {
    case 'message':
      return readMessage(reading, tableOf(String(field.of)), endOfBytes(reader), path);
    case 'string':
      return checkText(field, reader.string(), path);
    case 'bool':
      return numberOf(reader) !== 0;
    case 'double':
      return checkSpeed(reader.double(), path);
    case 'uint32':
    case 'uint64':
      return checkNumber(field, numberOf(reader), path);
    default:
      // A copy, so that the frame can be freed.
      return checkBytes(field, new Uint8Array(reader.bytes()), path);
  }
}

/** A number above 2^53 comes as a float, which no limit allows. */
function numberOf(reader: protobuf.Reader): number {
  const value: unknown = reader.uint64();
  return typeof value === 'number' ? value : (value as { toNumber(): number }).toNumber();
}

function checkNumber({ min = 0, max = 0 }: FieldTable, value: number, path: string): number {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return value;
  throw outOfLimits(path, `${value} is outside ${min} to ${max}`);
}

/** A measured speed: a number that a schedule can divide by and compare. */
function checkSpeed(value: number, path: string): number {
  if (value >= 0 && value < Number.MAX_SAFE_INTEGER) return value + 0;
  throw outOfLimits(path, 'it is not a speed');
}

function checkText(field: FieldTable, text: string, path: string): string {
  const { min = 0, max = 0, like, sentence } = field;
  if (text.length < min) throw outOfLimits(path, 'it is empty');
  if (text.length > max) {
    throw outOfLimits(path, `${text.length} characters, at most ${max} are allowed`);
  }
  // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
  if (!sentence && /[\u0000-\u001f\u007f-\u009f]/.test(text)) {
    throw outOfLimits(path, 'it contains control characters');
  }
  if (like !== undefined && !formOf(like).test(text))
    throw outOfLimits(path, `it does not look like ${like}`);
  return text;
}

function formOf(like: string): RegExp {
  return forms.getOrInsertComputed(like, () => new RegExp(like));
}

function checkBytes(
  { type, min = 0, max = 0, most }: FieldTable,
  value: Uint8Array,
  path: string,
): Value {
  if (type === 'digests') {
    const count = value.length / DIGEST_BYTES;
    if (!Number.isInteger(count)) throw outOfLimits(path, 'it ends inside a digest');
    if (count > (most ?? 0)) throw outOfLimits(path, `at most ${most} digests are allowed`);
    const at = (index: number): number => index * DIGEST_BYTES;
    return Array.from({ length: count }, (_, index) => value.slice(at(index), at(index + 1)));
  }
  if (value.length < min || value.length > max) {
    throw outOfLimits(path, `${value.length} bytes, but ${min} to ${max} are allowed`);
  }
  return type === 'hex' ? value.toHex() : value;
}
