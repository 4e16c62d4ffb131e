/** Any message: generators of everything that peers may say, from the tables of peer.proto. */

import * as fc from 'fast-check';
import { type FieldTable, tableOf } from '../../proto/peer/peer-codec.ts';
import type { BlobName, Lease, PeerMessage } from '../../proto/peer/peer-messages.ts';

export const anyDigest = fc.uint8Array({ minLength: 32, maxLength: 32 });

// A text with a form is one of these, or a word of the form itself.
const FORMED = [
  'I4',
  'NVFP4',
  '3ed4e69',
  '45e286f1c-dirty',
  'f'.repeat(64),
  'a-b/c.d_e',
  'QD-5101',
  'a b.gguf',
];

function anyValue({ type, of = '', min = 0, max = 0, like }: FieldTable): fc.Arbitrary<unknown> {
  const bytes = () => fc.uint8Array({ minLength: min, maxLength: Math.min(max, 200) });
  const args = [...FORMED, ...(like?.match(/[a-z-]+/g) ?? [])];
  if (like !== undefined) return fc.constantFrom(...args.filter((text) => text.match(like)));
  if (type === 'message') return anyOf(of);
  if (type === 'string') return fc.string({ minLength: min, maxLength: 16, unit: 'grapheme' });
  if (type === 'bytes') return bytes();
  if (type === 'hex') return bytes().map((bytes) => bytes.toHex());
  if (type === 'digests') return fc.array(anyDigest, { maxLength: 12 });
  if (type === 'bool') return fc.boolean();
  if (type === 'double') return fc.double({ min: 0, max: 1e14, noNaN: true });
  return fc.integer({ min, max });
}

function anyField(field: FieldTable): fc.Arbitrary<unknown> {
  const [one, maxLength] = [anyValue(field), Math.min(8, field.most ?? 0)];
  if (!field.isList) return one;
  if (!field.ascending) return fc.array(one, { maxLength });
  return fc.uniqueArray(one, { maxLength }).map((all) => all.sort((a, b) => Number(a) - Number(b)));
}

function anyOf(name: string): fc.Arbitrary<unknown> {
  const { fields, isUnion, kind } = tableOf(name);
  if (isUnion) return fc.oneof(...fields.map(anyValue));
  const requiredKeys = fields.filter(({ isOptional }) => !isOptional).map(({ key }) => key);
  const all = Object.fromEntries(fields.map((field) => [field.key, anyField(field)]));
  return fc.record(all, { requiredKeys }).map((message) => ({ ...message, kind }));
}

export const anyLease = anyOf('Lease') as fc.Arbitrary<Lease>;
// Most of what is said lies in calls and replies.
export const anyMessage = fc.oneof(
  ...['PeerMessage', 'Call', 'Reply'].map(anyOf),
) as fc.Arbitrary<PeerMessage>;
export const anyBlob = (anyOf('BlobName') as fc.Arbitrary<BlobName>).filter(
  (blob) => !('offset' in blob) || Number.isSafeInteger(blob.offset + blob.bytes + 2 ** 30),
);
