/** Goal: a text is taken as it stands or refused with the place. Method: texts with one thing wrong. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { FaultError } from '../../../proto/fault.ts';
import { calibrationText } from './text.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const faultOf = (work: () => unknown): unknown => {
  try {
    return work();
  } catch (error) {
    if (error instanceof FaultError) return error.toMessage();
    throw error;
  }
};

const wellFormed = fc
  .string({ unit: 'binary', minLength: 1 })
  .filter((text) => !text.includes('\0') && !text.startsWith('\ufeff'));

test('decodes valid text unchanged', async () => {
  await fc.assert(fc.property(wellFormed, (text) => calibrationText('t', bytes(text)) === text));
  expect(calibrationText('t', bytes('a\r\nb\n\r'))).toBe('a\r\nb\n\r');
  expect(calibrationText('t', bytes('\ufeffa\ufeff'))).toBe('a\ufeff');
});

// Each is no UTF-8, from its first byte on.
const wrong = [
  [0x80],
  [0xff],
  [0xc0, 0xaf],
  [0xc3],
  [0xe2, 0x82],
  [0xe0, 0x80, 0x80],
  [0xed, 0xa0, 0x80],
  [0xf0, 0x80, 0x80, 0x80],
  [0xf4, 0x90, 0x80, 0x80],
  [0xf8, 0x88, 0x80, 0x80, 0x80],
  [0xf0, 0x9f, 0x99, 0x41],
];

test.each(wrong)('reports the position of the invalid bytes %j…', async (...broken) => {
  await fc.assert(
    fc.property(wellFormed, (before) => {
      const all = Uint8Array.from([...bytes(before), ...broken]);
      const fault = faultOf(() => calibrationText('t', all));
      expect(fault).toMatchObject({ code: 'QD-8404', file: 't', byte: bytes(before).length });
    }),
  );
});

test('refuses empty and binary files', () => {
  expect(faultOf(() => calibrationText('t', bytes('')))).toMatchObject({ code: 'QD-8402' });
  expect(faultOf(() => calibrationText('t', bytes('\ufeff')))).toMatchObject({ code: 'QD-8402' });
  const binary = faultOf(() => calibrationText('t', bytes('ab\0c')));
  expect(binary).toMatchObject({ code: 'QD-8405', byte: 2 });
});

test('names a Windows encoding, with the command that converts it', () => {
  // “café” with the quotes that Word makes.
  const western = Uint8Array.of(0x93, 0x63, 0x61, 0x66, 0xe9, 0x94);
  expect(faultOf(() => calibrationText("it's.txt", western))).toMatchObject({
    ...{ code: 'QD-8404', byte: 0, why: 'it looks like Windows-1252' },
    hint: `convert it: iconv -f CP1252 -t UTF-8 "it's.txt" > "it's-utf8.txt"`,
  });
  const unmarked = new Uint8Array(Buffer.from('text', 'utf16le'));
  expect(faultOf(() => calibrationText('t', unmarked))).toMatchObject({
    hint: expect.stringContaining('iconv -f UTF-16LE'),
  });
});
