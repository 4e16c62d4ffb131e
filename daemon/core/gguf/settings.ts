/**
 * Parses metadata that a user sets by hand, `KEY=TYPE:VALUE`.
 *
 *   "general.tags=str[]:[\"a\"]" + the value before ──▶ parseSetting ──▶ key, MetadataValue
 *
 * `int` and `float` mean the type that the key has already, so that llama.cpp finds what it expects. Read next:
 * edit-metadata.ts.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { ArrayValue, MetadataValue, NumberType, WideType } from './metadata.ts';
import { rewriteFaults } from './rewrite-faults.ts';
import { integerRanges, type ScalarType, valueTypeIds, wideRanges } from './value-types.ts';

interface Setting {
  readonly key: string;
  readonly value: MetadataValue;
}

type IntegerType = keyof typeof integerRanges | WideType;

const isInteger = (type: string): type is IntegerType => type in integerRanges || isWide(type);
const isWide = (type: string): type is WideType => type in wideRanges;
const isScalar = (type: string): type is ScalarType => type in valueTypeIds && type !== 'array';
const U32_MAX = integerRanges.u32[1];
const I32_MIN = integerRanges.i32[0];

/**
 * Reads a setting; the first `=` ends the key, then the first `:` ends the type.
 * @param valueBefore the current value of a key
 * @throws FaultError QD-3407
 */
export function parseSetting(
  text: string,
  valueBefore: (key: string) => MetadataValue | undefined,
): Setting {
  const [, key = '', type = '', isArray, value = ''] =
    /^([^=]+)=([a-z0-9]+)(\[\])?:(.*)$/isu.exec(text) ?? [];
  if (key === '') throw bad(text, 'it is not of the form KEY=TYPE:VALUE');
  const before = valueBefore(key);
  const read =
    isArray === undefined
      ? readScalar(type, value, expectedType(key, before))
      : readArray(type, value, before);
  if (typeof read === 'string') throw bad(text, read);
  return { key, value: read };
}

/** llama.cpp does not load a file that has an integer in one of these keys. */
const FLOAT_KEY =
  /^(?!general\.)\S+[._](?:freq_base(?:_swa)?|factor|epsilon|scale|scale_linear|softcapping|beta_fast|beta_slow|log_multiplier|clamp_kqv|max_alibi_bias)$/;

/** The type that a single value of this key should have; undefined if any will do. */
export function expectedType(
  key: string,
  before: MetadataValue | undefined,
): ScalarType | undefined {
  if (before === undefined) return FLOAT_KEY.test(key) ? 'f32' : undefined;
  if (before.type !== 'array') return before.type;
  // llama.cpp accepts one number in place of one for each layer.
  return isNumeric(before.of) ? before.of : undefined;
}

export function isNumeric(type: string | undefined): type is NumberType | WideType {
  return type !== undefined && (isInteger(type) || type === 'f32' || type === 'f64');
}

/** The value, or the reason why there is none. */
export function readScalar(
  type: string,
  text: string,
  expected: ScalarType | undefined,
): MetadataValue | string {
  const wanted = typeOf(type, expected, [text]);
  if (wanted === undefined) return unknownType(type);
  if (wanted === 'string') return { type: wanted, value: text };
  if (wanted === 'bool') {
    const isBool = text === 'true' || text === 'false';
    return isBool ? { type: wanted, value: text === 'true' } : 'its value is not true or false';
  }
  if (isWide(wanted)) {
    const value = readWide(wanted, text);
    return value === undefined ? noNumber(text, wanted) : { type: wanted, value };
  }
  const value = readNumber(wanted, text);
  return value === undefined ? noNumber(text, wanted) : { type: wanted, value };
}

/** An array in JSON. Integers may be strings, since JavaScript reads them exactly only up to 2^53. */
function readArray(
  type: string,
  json: string,
  before: MetadataValue | undefined,
): ArrayValue | string {
  const elements = readJson(json);
  if (elements === undefined) return 'its value is not a JSON array, such as ["a","b"] or [1,2]';
  const texts = elements.map(String);
  const of = typeOf(type, before?.type === 'array' ? before.of : undefined, texts);
  if (of === undefined) return unknownType(type);
  if (of === 'string') {
    const value = elements.filter((element) => typeof element === 'string');
    return value.length === elements.length
      ? { type: 'array', of, value }
      : 'an element is not a string';
  }
  if (of === 'bool') {
    const value = elements.filter((element) => typeof element === 'boolean');
    return value.length === elements.length
      ? { type: 'array', of, value }
      : 'an element is not true or false';
  }
  if (isWide(of) && elements.some(isRounded)) return 'numbers above 2^53 must be given as strings';
  if (isWide(of)) return numbers(texts, of, (value) => ({ type: 'array', of, value }), readWide);
  return numbers(texts, of, (value) => ({ type: 'array', of, value }), readNumber);
}

function numbers<Type extends NumberType | WideType, Value>(
  texts: readonly string[],
  of: Type,
  make: (values: readonly Value[]) => ArrayValue,
  read: (of: Type, text: string) => Value | undefined,
): ArrayValue | string {
  const values: Value[] = [];
  for (const text of texts) {
    const value = read(of, text);
    if (value === undefined) return noNumber(text, of);
    values.push(value);
  }
  return make(values);
}

function readJson(json: string): readonly (string | number | boolean)[] | undefined {
  let read: unknown;
  try {
    read = JSON.parse(json);
  } catch {
    return undefined;
  }
  if (!Array.isArray(read)) return undefined;
  const elements: readonly unknown[] = read;
  const plain = elements.filter(isPlain);
  return plain.length === elements.length ? plain : undefined;
}

/** Whether the parsed number may differ from the written one. */
function isRounded(element: string | number | boolean): boolean {
  return typeof element === 'number' && !Number.isSafeInteger(element);
}

function isPlain(element: unknown): element is string | number | boolean {
  return ['string', 'number', 'boolean'].includes(typeof element);
}

/** The type for a type name; `int` and `float` depend on the current type, and on the value. */
function typeOf(
  given: string,
  before: string | undefined,
  texts: readonly string[],
): ScalarType | undefined {
  // Other tools' names for them: uint32, INT8, float64.
  const word = given
    .toLowerCase()
    .replace(/^(u?)int(?=\d)/, (_, sign) => sign || 'i')
    .replace(/^float(?=\d)/, 'f');
  if (word === 'str') return 'string';
  if (word !== 'int' && word !== 'float') return isScalar(word) ? word : undefined;
  if (isNumeric(before)) return before;
  if (word === 'float') return 'f32';
  const values = texts.map((text) => Number(text));
  const least = Math.min(0, ...values);
  const most = Math.max(0, ...values);
  if (least < 0) return least >= I32_MIN && most <= integerRanges.i32[1] ? 'i32' : 'i64';
  return most <= U32_MAX ? 'u32' : 'u64';
}

function readWide(type: WideType, text: string): bigint | undefined {
  if (!/^[+-]?\d{1,20}$/.test(text)) return undefined;
  const value = BigInt(text.replace('+', ''));
  const [least, most] = wideRanges[type];
  return value >= least && value <= most ? value : undefined;
}

function readNumber(type: NumberType, text: string): number | undefined {
  if (isInteger(type)) {
    const value = /^[+-]?\d{1,15}$/.test(text) ? Number(text) : Number.NaN;
    const [least, most] = integerRanges[type];
    return value >= least && value <= most ? value : undefined;
  }
  const isNumber = /^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(text);
  const value = isNumber ? Number(text) : Number.NaN;
  return Number.isFinite(type === 'f32' ? Math.fround(value) : value) ? value : undefined;
}

function unknownType(type: string): string {
  const known = Object.keys(valueTypeIds).filter((name) => isScalar(name) && name !== 'string');
  return `there is no type ${JSON.stringify(type.slice(0, 20))}: int, float, str, ${known.join(', ')}; with [] an array`;
}

function noNumber(text: string, type: string): string {
  return `${JSON.stringify(text.slice(0, 40))} is not a valid ${type}`;
}

// Long enough to recognize a text.
const SHOWN_MAX = 80;

function bad(text: string, why: string): FaultError {
  const shown = JSON.stringify(text.slice(0, SHOWN_MAX));
  return new FaultError(rewriteFaults.badSetting, { why: `${shown}: ${why}` });
}
