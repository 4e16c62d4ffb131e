import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import {
  layers,
  list,
  metadataFile,
  mmprojTypes,
  names,
  tensorTypeFile,
  tensorTypes,
} from './option-values.ts';
import { fileSizes } from './size-options.ts';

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

test('accepts lists whose commas PowerShell has turned into spaces', () => {
  expect(names('Q4_K_M Q8_0', [])).toEqual(['Q4_K_M', 'Q8_0']);
  expect(layers('1 2', [])).toEqual([1, 2]);
  expect(mmprojTypes('F16 BF16')).toEqual(['F16', 'BF16']);
  expect(tensorTypes('attn_v=q8_0 attn_k=q6_k', [])).toEqual(['attn_v=q8_0', 'attn_k=q6_k']);
  expect(fileSizes('4 GB 5GB Q8_0 BF16', [])).toEqual([
    { bytes: 4e9 },
    { bytes: 5e9 },
    { type: 'Q8_0' },
    { type: 'BF16' },
  ]);
  const file = saved('', 'utf8');
  expect(list(`default ${file}`, [])).toEqual(['default', file]);
  expect(list(`${file} 2.txt`, [])).toEqual([`${file} 2.txt`]);
});
