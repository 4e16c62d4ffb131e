/**
 * Listing: what a GGUF holds, in the form of the `official*.json` files under fixtures/published/.
 *
 *   a file ──▶ listGguf ──▶ Listing ──▶ differences(ours, official)
 *
 * Those files were made of what llama.cpp's own converter writes. Long values stand there as a digest.
 */

import { createHash } from 'node:crypto';
import { readGguf } from '../oracle/gguf-file.ts';

export interface Listing {
  readonly keys: Readonly<Record<string, ListedValue>>;
  readonly tensors: readonly ListedTensor[];
}

interface ListedValue {
  readonly type: string;
  readonly value?: unknown;
  readonly length?: number;
  readonly first?: unknown;
  readonly sha256?: string;
}

interface ListedTensor {
  readonly name: string;
  readonly type: string;
  readonly shape: readonly number[];
  readonly sha256: string;
}

const valueTypes = 'u8 i8 u16 i16 u32 i32 f32 bool str array u64 i64 f64'.split(' ');
const tensorTypes: Readonly<Record<number, string>> = {
  ...{ 0: 'F32', 1: 'F16', 2: 'Q4_0', 3: 'Q4_1', 6: 'Q5_0', 7: 'Q5_1', 8: 'Q8_0', 10: 'Q2_K' },
  ...{
    11: 'Q3_K',
    12: 'Q4_K',
    13: 'Q5_K',
    14: 'Q6_K',
    20: 'IQ4_NL',
    23: 'IQ4_XS',
    26: 'I32',
    30: 'BF16',
    39: 'MXFP4',
  },
};
// Longer values are listed by their digest.
const CHARACTERS_MAX = 20_000;
const ENTRIES_MAX = 4096;

export async function listGguf(file: string): Promise<Listing> {
  const { metadata, tensors } = await readGguf(file);
  return {
    keys: Object.fromEntries(metadata.map(({ key, type, value }) => [key, listed(type, value)])),
    tensors: tensors.map(({ name, type, shape, bytes }) => {
      const sha256 = createHash('sha256').update(bytes).digest('hex');
      return { name, type: tensorTypes[type] ?? String(type), shape, sha256 };
    }),
  };
}

function listed(types: readonly number[], value: unknown): ListedValue {
  const type = types.map((each) => valueTypes[each]).join(' of ');
  const plain = Array.isArray(value)
    ? value.map((each) => short(types[1], each))
    : short(types[0], value);
  if (typeof plain === 'string' && plain.length > CHARACTERS_MAX) throw new Error('a long text');
  if (!Array.isArray(plain) || plain.length <= ENTRIES_MAX) return { type, value: plain };
  const sha256 = createHash('sha256').update(encoded(types[1], plain)).digest('hex');
  return { type, length: plain.length, first: plain.slice(0, 8), sha256 };
}

/** As in the file, with the type and the count in front. */
function encoded(type: number | undefined, values: readonly unknown[]): Buffer {
  const head = Buffer.alloc(12);
  head.writeUInt32LE(type ?? 0);
  head.writeBigUInt64LE(BigInt(values.length), 4);
  const entries = values.map((value) => {
    if (valueTypes[type ?? -1] === 'i32') {
      const bytes = Buffer.alloc(4);
      bytes.writeInt32LE(Number(value));
      return bytes;
    }
    if (valueTypes[type ?? -1] === 'u8') return Buffer.of(Number(value));
    if (valueTypes[type ?? -1] === 'f32') return Buffer.from(Float32Array.of(Number(value)).buffer);
    if (typeof value !== 'string') throw new Error('no long list has this type');
    const length = Buffer.alloc(8);
    length.writeBigUInt64LE(BigInt(Buffer.byteLength(value)));
    return Buffer.concat([length, Buffer.from(value)]);
  });
  return Buffer.concat([head, ...entries]);
}

/** Of an f32 the shortest decimal that is this number. */
function short(type: number | undefined, value: unknown): unknown {
  // As JSON.parse reads the listings.
  if (typeof value === 'bigint') return Number(value);
  if (valueTypes[type ?? -1] !== 'f32' || typeof value !== 'number') return value;
  const decimals = [6, 7, 8].map((digits) => Number(value.toPrecision(digits)));
  return decimals.find((decimal) => Math.fround(decimal) === value) ?? value;
}

/** Whatever differs of keys and tensors, a line each; their order does not count. */
export function differences(ours: Listing, theirs: Listing): readonly string[] {
  const keys = new Set([...Object.keys(ours.keys), ...Object.keys(theirs.keys)]);
  const tensors = new Set([...ours.tensors, ...theirs.tensors].map(({ name }) => name));
  const tensorOf = ({ tensors: all }: Listing, wanted: string): unknown => {
    const found = all.find(({ name }) => name === wanted);
    return found && [found.type, found.shape, found.sha256];
  };
  return [
    ...[...keys].flatMap((key) => difference(key, ours.keys[key], theirs.keys[key])),
    ...[...tensors].flatMap((name) =>
      difference(name, tensorOf(ours, name), tensorOf(theirs, name)),
    ),
  ];
}

function difference(what: string, ours: unknown, theirs: unknown): string[] {
  const [one, other] = [ours, theirs].map((value) => JSON.stringify(value) ?? 'missing');
  return one === other ? [] : [`${what}: ${one?.slice(0, 200)} | ${other?.slice(0, 200)}`];
}
