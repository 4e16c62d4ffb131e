import { expect, test } from 'vitest';
import { decodeLeniently, decodeText } from './decode-text.ts';

const text = 'Grüße 😀 \ufffd\r\n';
const wide = Buffer.from(`\ufeff${text}`, 'utf16le');

test.each([
  ['UTF-8', Buffer.from(text)],
  ['UTF-8 with a byte order mark', Buffer.from(`\ufeff${text}`)],
  ['UTF-16LE', wide],
  ['UTF-16BE', Buffer.from(wide).swap16()],
])('decodes %s', (_, bytes) => {
  expect([decodeText(bytes), decodeLeniently(bytes)]).toEqual([text, text]);
});

test('refuses malformed bytes instead of replacing them', () => {
  expect(decodeText(Buffer.from('Grüße', 'latin1'))).toBeUndefined();
  expect(decodeText(wide.subarray(0, -1))).toBeUndefined();
});
