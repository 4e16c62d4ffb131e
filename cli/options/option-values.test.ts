import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { metadataFile, tensorTypeFile, tensorTypes } from './option-values.ts';

test.each([
  ['attn_v=q8_0', ['attn_v=q8_0']],
  ['attn_v=q8_0, attn_k=q6_k,', ['attn_v=q8_0', 'attn_k=q6_k']],
  ['blk\\.\\d{1,2}\\.ffn=q8_0,attn_k=q6_k', ['blk\\.\\d{1,2}\\.ffn=q8_0', 'attn_k=q6_k']],
  ['attn(?=_v,|_k)=q8_0', ['attn(?=_v,|_k)=q8_0']],
  ['attn_v=q8_0,attn_k', ['attn_v=q8_0', 'attn_k']],
])('a comma separates types, never a pattern: %s', (text, parts) => {
  expect(tensorTypes(text, ['first=q4_0'])).toEqual(['first=q4_0', ...parts]);
});

const folder = mkdtempSync(join(tmpdir(), 'quantd-options-'));
afterAll(() => rmSync(folder, { recursive: true }));
function saved(text: string, encoding: BufferEncoding): string {
  writeFileSync(join(folder, 'file'), text, encoding);
  return join(folder, 'file');
}

test.each(['utf8', 'utf16le'] as const)(
  'files are read in %s with a byte order mark',
  (encoding) => {
    expect(metadataFile(saved('\ufeff{"a":"Zoë"}', encoding))).toEqual({ a: 'Zoë' });
    expect(tensorTypeFile(saved('\ufeffattn_v=q8_0\r\n', encoding), [])).toEqual(['attn_v=q8_0']);
  },
);

test('a file in Windows-1252 is refused, not misread', () => {
  expect(() => metadataFile(saved('{"a":"Zoë"}', 'latin1'))).toThrow('iconv -f CP1252');
});

test('an endless file is refused at the size limit', () => {
  expect(() => metadataFile('/dev/zero')).toThrow('16 MiB');
  expect(() => tensorTypeFile('/dev/zero', [])).toThrow('16 MiB');
});
