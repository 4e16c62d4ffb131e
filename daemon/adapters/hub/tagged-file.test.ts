import { expect, test } from 'vitest';
import { taggedFile } from './tagged-file.ts';

const files = [
  ...['M-Q4_K_M.gguf', 'M-UD-Q4_K_M.gguf', 'M-UD-Q4_K_XL.gguf', 'M-Q4_K_M_R.gguf', 'M.q8_0.gguf'],
  ...['BF16/M-BF16-00002-of-00002.gguf', 'BF16/M-BF16-00001-of-00002.gguf', 'mmproj-F16.gguf'],
  ...['mtp-M-Q8_0.gguf', 'A-Q2_K.gguf', 'B-Q2_K.gguf'],
];

test.each([
  ['Q4_K_M', 'M-Q4_K_M.gguf'],
  ['latest', 'M-Q4_K_M.gguf'],
  ['UD-Q4_K_M', 'M-UD-Q4_K_M.gguf'],
  ['Q4_K_XL', 'M-UD-Q4_K_XL.gguf'],
  ['Q8_0', 'M.q8_0.gguf'],
  ['bf16', 'BF16/M-BF16-00001-of-00002.gguf'],
  ['B-Q2_K.gguf', 'B-Q2_K.gguf'],
])('resolves the tag %s to its file', (tag, file) => {
  expect(taggedFile(files, tag)).toBe(file);
});

test('a tag that matches no model or several is refused, with the files to choose from', () => {
  expect(() => taggedFile(files, 'F16')).toThrow(/no GGUF has the tag F16.*M-Q4_K_M.gguf/);
  expect(() => taggedFile(files, 'Q2_K')).toThrow(/several .* from A-Q2_K.gguf, B-Q2_K.gguf/);
});
