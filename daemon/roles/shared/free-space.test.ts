/** Goal: a full disk is reported with its folder and the amount to free. Method: sizes around the reserve. */

import { expect, test } from 'vitest';
import { checkFreeSpace } from './free-space.ts';

const MIB = 2 ** 20;

test('counts the reserve in the amount to free', () => {
  const detail = { file: '/out', why: expect.stringContaining('free another 63.0 MiB') };
  expect(() => checkFreeSpace('/out', MIB, 2 * MIB)).toThrow(expect.objectContaining({ detail }));
  expect(() => checkFreeSpace('/out', MIB, 65 * MIB)).not.toThrow();
  expect(() => checkFreeSpace('/out', 0, 0)).not.toThrow();
});
