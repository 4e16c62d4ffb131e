/** Goal: what goes to one disk counts together, and what goes to another does not. */

import { expect, test } from 'vitest';
import { missingSpace } from './disk-space.ts';

const GIB = 1024 ** 3;
const one = { id: 'one', drive: '/mnt/one', freeBytes: 10 * GIB };
const other = { id: 'other', drive: '/', freeBytes: 10 * GIB };

test('detects parts that fit on the disk separately but not together', () => {
  const outputs = { name: 'outputs', bytes: 6 * GIB };
  const source = { name: 'download', bytes: 5 * GIB };
  expect(missingSpace([{ ...outputs, disk: one }])).toBeUndefined();
  expect(
    missingSpace([
      { ...outputs, disk: one },
      { ...source, disk: other },
    ]),
  ).toBeUndefined();
  expect(
    missingSpace([
      { ...outputs, disk: one },
      { ...source, disk: one },
    ]),
  ).toBe(
    '6.00 GiB of outputs and 5.00 GiB of download must be written to the drive /mnt/one, which has 10.0 GiB free; free another 1.07 GiB, since quantd keeps 64.0 MiB in reserve',
  );
});

test('a full disk is good enough for a run that writes nothing more', () => {
  const disk = { id: 'full', drive: '/', freeBytes: 0 };
  expect(missingSpace([{ name: 'outputs', bytes: 0, disk }])).toBeUndefined();
  expect(missingSpace([{ name: 'outputs', bytes: 1, disk: undefined }])).toBeUndefined();
});
