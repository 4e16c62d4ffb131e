/** Goal: few files stay open, and none is closed while it is in use. */

import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { OpenFiles } from './open-files.ts';

let dir = '';

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'quantd-open-files-'));
});
afterEach(() => rm(dir, { recursive: true }));

test('no more files stay open than allowed, and none is closed under a reader', async () => {
  const paths = Array.from({ length: 10 }, (_, index) => join(dir, `${index}`));
  await Promise.all(paths.map((path) => writeFile(path, path)));
  const files = new OpenFiles(3);
  const readAll = () =>
    Promise.all(paths.map((path) => files.use(path, (handle) => handle.readFile('utf8'))));
  expect(await readAll()).toEqual(paths);
  expect(files.count).toBeLessThanOrEqual(3);
  await files.close();
  expect(files.count).toBe(0);
});

// Method: one reader waits between its two reads until all other files have been opened.
test('a file with a pending read is not closed to free a handle', async () => {
  const paths = ['0', '1', '2', '3'].map((name) => join(dir, name));
  await Promise.all(paths.map((path) => writeFile(path, 'abc')));
  const files = new OpenFiles(2);
  const [slow = '', ...others] = paths;
  const size = await files.use(slow, async (handle) => {
    for (const path of others) await files.use(path, (other) => other.stat());
    return (await handle.stat()).size;
  });
  expect(size).toBe(3);
  await files.close();
});

test('a read after closing leaves no file open', async () => {
  await writeFile(join(dir, 'a'), 'abc');
  const files = new OpenFiles(3);
  await files.close();
  const handle = await files.use(join(dir, 'a'), async (opened) => opened);
  expect(handle.fd).toBe(-1);
});

test('a file that cannot be opened is tried again the next time', async () => {
  const files = new OpenFiles(3);
  const size = (path: string) => files.use(path, async (handle) => (await handle.stat()).size);
  await expect(size(join(dir, 'a'))).rejects.toThrow('ENOENT');
  await writeFile(join(dir, 'a'), 'abc');
  expect(await size(join(dir, 'a'))).toBe(3);
  await files.close();
});
