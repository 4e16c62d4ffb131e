import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { isUtf8, readUtf8 } from './utf8.ts';

// Goal: the quick check says what the decoder says. Method: bytes near every border of the encoding.
test('UTF-8 validation agrees with TextDecoder', async () => {
  const borders = [0, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0, 0xc2, 0xdf, 0xe0, 0xe1];
  const anyByte = fc.oneof(
    fc.constantFrom(...borders, 0xed, 0xef, 0xf0, 0xf1, 0xf4, 0xf5),
    fc.nat(255),
  );
  const anyText = fc.string({ unit: 'binary' }).map((text) => new TextEncoder().encode(text));
  const anyBytes = fc.array(anyByte, { maxLength: 6 }).map((bytes) => Uint8Array.from(bytes));
  await fc.assert(
    fc.property(fc.oneof(anyText, anyBytes), (bytes) => {
      expect(isUtf8(bytes, 0, bytes.length)).toBe(readUtf8(bytes) !== undefined);
    }),
    { numRuns: 20_000 },
  );
});
