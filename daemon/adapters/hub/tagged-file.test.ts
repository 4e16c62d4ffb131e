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

// These are the forms of names in repositories of Google, ggml-org, ByteShape, Unsloth and others.
test.each([
  ['Q8_0', 'M-Q8_0.gguf', ['dflash-M-Q8_0.gguf', 'eagle3-M-Q8_0.gguf', 'MTP/M-Q8_0.gguf']],
  ['Q4_0', 'gemma-4-E2B_q4_0-it.gguf', ['gemma-4-E2B-it-mmproj.gguf']],
  ['IQ4_XS', 'M-IQ4_XS-3.53bpw.gguf', ['M-IQ4_NL-4.1bpw.gguf']],
  ['Q8_0', 'Q8_0/model.gguf', ['Q4_0/model.gguf']],
  ['Q4_K_M', 'M-Q4_K_M-imatrix.gguf', ['M.imatrix.gguf']],
  ['Q4_0', 'M-qat-q4_0-unquantized-Q4_0.gguf', ['M-qat-q4_0-unquantized-Q8_0.gguf']],
])('the tag %s finds %s', (tag, file, others) => {
  expect(taggedFile([...others, file], tag)).toBe(file);
});

test.each([
  ['BF16', 'dflash-M-BF16.gguf'],
  ['BF16', 'M-BF16-Q4_K_M.gguf'],
  ['Q4_K', 'M-Q4_K_M-it.gguf'],
])('the tag %s does not stand for %s', (tag, file) => {
  expect(() => taggedFile([file], tag)).toThrow(/no GGUF has the tag/);
});

test('the error for a file that is cut by bytes names its pieces', () => {
  const pieces = ['M.Q8_0.gguf.part1of2', 'M.Q8_0.gguf.part2of2'];
  expect(() => taggedFile([...pieces, 'M.Q6_K.gguf.part1of2'], 'Q8_0')).toThrow(
    `either: ${pieces.join(', ')}`,
  );
});

test('a tag that matches no model or several is refused, with the files to choose from', () => {
  expect(() => taggedFile(files, 'F16')).toThrow(/no GGUF has the tag F16.*M-Q4_K_M.gguf/);
  expect(() => taggedFile(files, 'Q2_K')).toThrow(/several .* from A-Q2_K.gguf, B-Q2_K.gguf/);
});
