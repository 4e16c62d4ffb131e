/**
 * Reads the tokens of a SentencePiece file, tokenizer.model.
 *
 *   bytes ──▶ parsePieceModel ──▶ PieceModel  (read next: vocabulary/sentence-piece.ts)
 *
 * The file is one protobuf message, of which three fields are read: the pieces (1), the kind of
 * the vocabulary (2, its field 3), and the normalizer (3).
 */

import { FaultError } from '../../../proto/fault.ts';
import { checkpointFaults } from './faults.ts';

/** XLM-RoBERTa's file, which is Unigram despite its name. */
export const UNIGRAM_MODEL = 'sentencepiece.bpe.model';
// Published ones take up to 5 MB.
export const PIECE_MODEL_BYTES_MAX = 64_000_000;
const PIECES_MAX = 2 ** 22;

export interface Piece {
  readonly text: string;
  /** Pairs with a higher score are merged earlier. */
  readonly score: number;
  /** With the numbers of `tokenizer.ggml.token_type`. */
  readonly type: number;
}

export interface PieceNormalizer {
  /** SentencePiece's compiled table of replacements; it may be empty. */
  readonly charsMap: Uint8Array;
  readonly addsSpace: boolean;
  readonly collapsesSpaces: boolean;
}

interface PieceModel {
  readonly normalizer: PieceNormalizer;
  readonly pieces: readonly Piece[];
  /** Whether pairs are merged, as llama.cpp does; other kinds choose whole words. */
  readonly merges: boolean;
}

const PIECE = 1;
const TRAINER = 2;
const NORMALIZER = 3;
const MODEL_TYPE = 3;
const UNIGRAM = 1;
const BPE = 2;
const NORMAL = 1;

/** @throws FaultError QD-2228 if it is another kind of file */
export function parsePieceModel(file: string, bytes: Uint8Array): PieceModel {
  const fail = (why: string): never => {
    throw new FaultError(checkpointFaults.notPieces, { file, why });
  };
  const pieces: Piece[] = [];
  // The format's default.
  let kind = UNIGRAM;
  let normalizer: Uint8Array = new Uint8Array();
  for (const { field, value } of fieldsOf(bytes, fail)) {
    if (!(value instanceof Uint8Array)) continue;
    if (field === PIECE) pieces.push(pieceOf(value, fail));
    if (pieces.length > PIECES_MAX) return fail(`more than ${PIECES_MAX} tokens`);
    if (field === NORMALIZER) normalizer = value;
    if (field === TRAINER) kind = parseKind(value, fail) ?? kind;
  }
  if (pieces.length === 0) return fail('it has no tokens');
  return { pieces, merges: kind === BPE, normalizer: parseNormalizer(normalizer, fail) };
}

type Fail = (why: string) => never;

function pieceOf(bytes: Uint8Array, fail: Fail): Piece {
  let text: string | undefined;
  let score = 0;
  let type = NORMAL;
  for (const { field, value } of fieldsOf(bytes, fail)) {
    if (field === 1 && value instanceof Uint8Array) text = new TextDecoder().decode(value);
    else if (field === 2 && typeof value === 'number') score = value;
    else if (field === 3) type = Number(value);
  }
  return { text: text ?? fail('a token has no text'), score, type };
}

function parseKind(trainer: Uint8Array, fail: Fail): number | undefined {
  let kind: number | undefined;
  for (const { field, value } of fieldsOf(trainer, fail)) {
    if (field === MODEL_TYPE) kind = Number(value);
  }
  return kind;
}

function parseNormalizer(bytes: Uint8Array, fail: Fail): PieceNormalizer {
  let charsMap: Uint8Array = new Uint8Array();
  let addsSpace = true;
  let collapsesSpaces = true;
  for (const { field, value } of fieldsOf(bytes, fail)) {
    if (field === 2 && value instanceof Uint8Array) charsMap = value;
    else if (field === 3) addsSpace = value !== 0n;
    else if (field === 4) collapsesSpaces = value !== 0n;
  }
  return { charsMap, addsSpace, collapsesSpaces };
}

interface Field {
  readonly field: number;
  /** 4 bytes are a binary32 number; 8 bytes are skipped. */
  readonly value: Uint8Array | number | bigint;
}

function* fieldsOf(bytes: Uint8Array, fail: Fail): Generator<Field> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let at = 0;
  const take = (count: number): number => {
    const start = at;
    if (count > bytes.length - at) fail(`it ends inside a field, at byte ${bytes.length}`);
    at += count;
    return start;
  };
  const varint = (): bigint => {
    let value = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      const byte = bytes[take(1)] ?? 0;
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    return fail('a number is too long');
  };
  while (at < bytes.length) {
    const tag = Number(varint());
    const field = Math.floor(tag / 8);
    if (tag % 8 === 0) yield { field, value: varint() };
    else if (tag % 8 === 1) yield { field, value: view.getBigUint64(take(8), true) };
    else if (tag % 8 === 5) yield { field, value: view.getFloat32(take(4), true) };
    else if (tag % 8 === 2) {
      const length = Number(varint());
      const start = take(length);
      yield { field, value: bytes.subarray(start, start + length) };
    } else fail(`byte ${at} does not start a field`);
  }
}
