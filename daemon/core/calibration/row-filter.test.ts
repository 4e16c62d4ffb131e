/** Goal: the blank rows of a whole spreadsheet are skipped, and one more is refused. */

import { expect, test } from 'vitest';
import { RowFilter } from './row-filter.ts';

test('skips up to 1048576 rows, and then names the limit', () => {
  const filter = new RowFilter('set.csv');
  const skip = () => filter.read({ text: '' }, 'row 1', expect.unreachable);
  for (let row = 0; row < 2 ** 20; row++) skip();
  expect(filter.notices).toEqual([expect.stringContaining('skipped 1048576 empty')]);
  expect(skip).toThrow(/QD-8410.*limit of 1048576/);
});
