/** Goal: a folder is made with all above it, and where none can be that is said at once. */

import { mkdtemp, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { makeFolder } from './make-folder.ts';

test('creates missing folders', async () => {
  const scratch = await mkdtemp(join(tmpdir(), 'quantd-make-'));
  try {
    const deep = join(scratch, 'a', 'b', 'c');
    await Promise.all([makeFolder(deep), makeFolder(deep)]);
    expect((await stat(deep)).isDirectory()).toBe(true);
    const file = join(scratch, 'file');
    await writeFile(file, '');
    await expect(makeFolder(join(file, 'below', 'it'))).rejects.toThrow('ENOTDIR');
  } finally {
    await rm(scratch, { recursive: true });
  }
});

test.skipIf(process.platform !== 'linux')(
  'creating a folder under /proc fails immediately',
  async () => {
    await expect(makeFolder('/proc/quantd/below')).rejects.toThrow('ENOENT');
  },
);
