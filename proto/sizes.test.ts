import { expect, test } from 'vitest';
import { bytesText, parseSize, sizeText } from './sizes.ts';

test.each([
  ['20G', 20e9, 20 * 2 ** 30],
  ['1.5 gb', 1.5e9, 1.5 * 2 ** 30],
  ['512Mi', 2 ** 29, 2 ** 29],
  ['4KiB', 4096, 4096],
  ['1000', 1000, 1000],
  ['0B', 0, 0],
])('%s is %i bytes of a file, and %i of memory', (text, file, memory) => {
  expect([parseSize(text, 1000), parseSize(text, 1024)]).toEqual([file, memory]);
});

test.each(['', 'G', '-1G', '1,5GB', '1e3', '8iB', '8Gbit', '8GB ', '999999999999T'])(
  '%j is not a size',
  (text) => {
    expect(parseSize(text, 1000)).toBeUndefined();
  },
);

test.each([
  [999, '999 B', '999 B'],
  [1025, '1.00 KiB', '1.01 KiB'],
  [100.2 * 2 ** 30, '100 GiB', '101 GiB'],
  [2 ** 52, '4096 TiB', '4096 TiB'],
])('%i bytes are %s, or %s rounded up', (bytes, nearest, up) => {
  expect([bytesText(bytes), sizeText(bytes)]).toEqual([nearest, up]);
});
