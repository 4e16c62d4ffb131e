/** Goal: the cache of digests loses no entry, and survives a damaged file. */

import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { DigestCache } from './digest-cache.ts';

let dir = '';

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'quantd-digests-'));
});
afterEach(() => rm(dir, { recursive: true }));

const identity = { bytes: 1, mtimeNs: 2n, ctimeNs: 4n, inode: 3n };
const zeros = '0'.repeat(64);

test.each([
  ['invalid JSON', 'x'],
  ['an object', '{}'],
  ['wrong digests', '[["1 2 3 /a","xyz"]]'],
  ['wrong entries', '[["1 2 3 /a"],7,null]'],
])('a cache that holds %s counts as empty and is replaced', async (_, text) => {
  const file = join(dir, 'digests.json');
  await writeFile(file, text);
  const cache = new DigestCache(file);
  expect(await cache.find('/a', identity)).toBeUndefined();
  await cache.remember('/a', identity, zeros);
  expect(await new DigestCache(file).find('/a', identity)).toBe(zeros);
});

test('concurrently cached digests are all kept', async () => {
  const file = join(dir, 'digests.json');
  const cache = new DigestCache(file);
  const paths = Array.from({ length: 20 }, (_, index) => `/${index}`);
  await Promise.all(paths.map((path) => cache.remember(path, identity, zeros)));
  for (const path of paths) {
    expect(await new DigestCache(file).find(path, identity)).toBe(zeros);
  }
});
