/** The expected texts are Python's. */

import { expect, test } from 'vitest';
import { FIXED_TIME, strftime } from './strftime.ts';

test.each([
  [
    FIXED_TIME,
    '2026 26 20 2026 01 January Jan 15 015 Thursday 4 4 02 02 03 12 12 000000 pm 2026-01-15 01/15/26 Thu Jan 15 12:00:00 2026 12:00:00 12:00 12:00:00 PM',
  ],
  [
    new Date('2027-01-03T00:05:09Z'),
    '2027 27 20 2026 01 January Jan 3 003 Sunday 7 0 01 00 53  0 12 000000 am 2027-01-03 01/03/27 Sun Jan  3 00:05:09 2027 00:05:09 00:05 12:05:09 AM',
  ],
])('formats %s', (time, text) => {
  expect(
    strftime('%Y %y %C %G %m %B %h %-d %j %A %u %w %U %W %V %k %l %f %P %F %x %c %X %R %r%z', time),
  ).toBe(text);
});
