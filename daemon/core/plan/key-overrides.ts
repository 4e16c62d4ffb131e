/**
 * Parses the metadata that a user sets with `--override-kv`.
 *
 *   "general.name=str:My model" ──▶ parseKeyOverride ──▶ fitOverrides ──▶ KeyValue, one of the last of the file
 */

import { FaultError } from '../../../proto/fault.ts';
import type { KeyValue, MetadataValue } from '../gguf/metadata.ts';
import { expectedType, isNumeric, readScalar } from '../gguf/settings.ts';
import { utf8Bytes } from '../gguf/utf8.ts';
import { integerRanges } from '../gguf/value-types.ts';
import { planFaults } from './faults.ts';

// llama-quantize keeps key and text in 128 bytes each, with the terminator.
const TEXT_BYTES_MAX = 127;

const [I32_MIN] = integerRanges.i32;
const [, U32_MAX] = integerRanges.u32;

// Keys on which the type rules or llama.cpp depend: another value would contradict the tensors.
const structural: readonly RegExp[] = [
  /^general\.(architecture|alignment)$/,
  /^split\./,
  /^[^.]+\.(block_count|expert_count|attention\.head_count|attention\.head_count_kv)$/,
];

/**
 * Reads the KEY=TYPE:VALUE of `--override-kv`; the first `=` divides, then the first `:`.
 * @throws FaultError badKeyOverride, structuralKey
 */
export function parseKeyOverride(text: string): KeyValue {
  const match = /^([^=]+)=(int|float|bool|str):(.*)$/su.exec(text);
  const [, key = '', type = '', value = ''] = match ?? [];
  if (match === null) throw bad(text, 'it is not of the form KEY=int|float|bool|str:VALUE');
  if ((utf8Bytes(key) ?? Infinity) > TEXT_BYTES_MAX) {
    throw bad(text, `its key is longer than ${TEXT_BYTES_MAX} bytes`);
  }
  if (structural.some((pattern) => pattern.test(key))) {
    throw new FaultError(planFaults.structuralKey, { key });
  }
  return { key, value: readValue(text, type, value) };
}

/**
 * Gives each number the type that its key has in the model, since llama.cpp does not load a file with another.
 * @throws FaultError badKeyOverride if a value does not fit that type
 */
export function fitOverrides(
  overrides: readonly KeyValue[],
  metadata: readonly KeyValue[],
): KeyValue[] {
  return overrides.map(({ key, value }) => {
    const before = metadata.find((entry) => entry.key === key)?.value;
    const expected = expectedType(key, before);
    if (expected === undefined || expected === value.type) return { key, value };
    const fitted =
      isNumeric(expected) && isNumeric(value.type)
        ? readScalar(expected, String(value.value), expected)
        : `the key has the type ${expected}`;
    if (typeof fitted === 'string') throw bad(key, fitted);
    return { key, value: fitted };
  });
}

function readValue(text: string, type: string, value: string): MetadataValue {
  switch (type) {
    case 'int':
      return readInteger(text, /^[+-]?\d{1,15}$/.test(value) ? Number(value) : Number.NaN);
    case 'float': {
      const isNumber = /^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(value);
      const number = isNumber ? Math.fround(Number(value)) : Number.NaN;
      if (!Number.isFinite(number)) throw bad(text, 'its value is not a 32-bit float');
      return { type: 'f32', value: number };
    }
    case 'bool':
      if (value !== 'true' && value !== 'false') throw bad(text, 'its value is not true or false');
      return { type: 'bool', value: value === 'true' };
    default:
      if ((utf8Bytes(value) ?? Infinity) > TEXT_BYTES_MAX) {
        throw bad(text, `its value is longer than ${TEXT_BYTES_MAX} bytes`);
      }
      return { type: 'string', value };
  }
}

function readInteger(text: string, value: number): MetadataValue {
  if (!(value >= I32_MIN && value <= U32_MAX)) throw bad(text, 'its value is not a 32-bit integer');
  return { type: value < 0 ? 'i32' : 'u32', value };
}

// Enough of a text to recognise it.
const SHOWN_MAX = 80;

function bad(text: string, why: string): FaultError {
  const shown = JSON.stringify(text.slice(0, SHOWN_MAX));
  return new FaultError(planFaults.badKeyOverride, { why: `${shown}: ${why}` });
}
