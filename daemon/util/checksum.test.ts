/** Goal: any damage to a byte, and any cut, changes the checksum. */

import { hash } from 'node:crypto';
import { expect, test } from 'vitest';
import { checksum } from './checksum.ts';

test('the checksum changes with a bit in any block, and with the length', () => {
  const bytes = new Uint8Array(200_000);
  const edges = [0, 4095, 4096, 69_631, 69_632, bytes.length - 1];
  const damaged = edges.map((at) => bytes.with(at, 1));
  const cut = edges.map((length) => bytes.subarray(0, length));
  const all = [bytes, ...damaged, ...cut].map((each) => checksum(each).toHex());
  expect(new Set(all).size).toBe(all.length);
});

test('the checksum of a short input is its SHA-256', () => {
  const bytes = new Uint8Array(4096).fill(7);
  expect(checksum(bytes).toHex()).toBe(hash('sha256', bytes));
});
