/**
 * Goal: finished results take no more space than they may, and the ones that are used stay.
 * Method: files with times of use that the test sets.
 */

import { mkdtempSync, readdirSync, rmSync, utimesSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { checksum } from '../../util/checksum.ts';
import { openFinishedFiles } from './finished-files.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quantd-finished-'));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

const idOf = (digit: string): string => digit.repeat(32);
const DAY_S = 24 * 3600;

/** A result begins with the checksum of its body. */
function resultOf(bytes: number): Uint8Array {
  const body = new Uint8Array(bytes - 32);
  return Buffer.concat([checksum(body), body]);
}

function usedDaysAgo(digit: string, days: number): void {
  const seconds = Date.now() / 1000 - days * DAY_S;
  utimesSync(join(directory, idOf(digit)), seconds, seconds);
}

test('evicts the least recently used files, and a lookup counts as a use', async () => {
  const files = openFinishedFiles(directory, 300);
  for (const digit of ['a', 'b', 'c']) {
    await files.keep(idOf(digit), resultOf(100));
    usedDaysAgo(digit, 5);
  }
  const { writtenAt } = (await files.find(idOf('a'))) ?? {};
  expect(Date.now() - Number(writtenAt)).toBeGreaterThan(4 * DAY_S * 1000);
  await files.keep(idOf('d'), resultOf(150));
  expect(readdirSync(directory)).toEqual([idOf('a'), idOf('d')]);
});

test('files unused for three months are deleted, and files that are too large are not kept', async () => {
  const files = openFinishedFiles(directory, 300);
  await files.keep(idOf('a'), resultOf(40));
  usedDaysAgo('a', 91);
  await files.keep(idOf('b'), resultOf(40));
  await expect(files.keep(idOf('c'), new Uint8Array(301))).rejects.toThrow('too small');
  expect(readdirSync(directory)).toEqual([idOf('b')]);
  expect(await files.find(idOf('c'))).toBeUndefined();
});
