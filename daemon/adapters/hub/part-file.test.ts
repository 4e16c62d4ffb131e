import { mkdtemp, readdir, readlink, realpath, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { PartFile } from './part-file.ts';

async function listOpenPaths(): Promise<string[]> {
  const descriptors = await readdir('/proc/self/fd');
  return Promise.all(descriptors.map((fd) => readlink(`/proc/self/fd/${fd}`).catch(() => '')));
}

test('the data file is closed if its list cannot be opened', async ({ skip }) => {
  skip(process.platform !== 'linux', 'it reads /proc');
  const folder = await realpath(await mkdtemp(join(tmpdir(), 'quantd-part-file-')));
  onTestFinished(() => rm(folder, { recursive: true }));
  const path = join(folder, 'model.part');
  const opening = PartFile.open({ file: 'model', bytes: 1 }, path, join(folder, 'missing', 'list'));
  await expect(opening).rejects.toThrow('ENOENT');
  expect(await listOpenPaths()).not.toContain(path);
});
