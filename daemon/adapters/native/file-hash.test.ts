import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import { loadKernels } from './kernels.ts';

const directory = mkdtempSync(join(tmpdir(), 'quantd-file-hash-'));
const kernels = loadKernels({ addonPath, threads: 2 });
afterAll(() => {
  kernels.close();
  rmSync(directory, { recursive: true });
});

test('a file that cannot be read gives the error that node:fs would give', async () => {
  const folder = join(directory, 'folder');
  mkdirSync(folder);
  await expect(kernels.sha256File(join(directory, 'none'))).rejects.toMatchObject({
    code: 'ENOENT',
    syscall: 'open',
    path: join(directory, 'none'),
  });
  await expect(kernels.sha256File(folder)).rejects.toMatchObject({ code: 'EISDIR' });
  await expect(kernels.sha256File('/dev/zero')).rejects.toMatchObject({ code: 'EINVAL' });
  const pipe = join(directory, 'pipe');
  if (spawnSync('mkfifo', [pipe]).status === 0) {
    await expect(kernels.sha256File(pipe)).rejects.toMatchObject({ code: 'EINVAL' });
  }
});

test('hashing a large file reports progress', async () => {
  const file = join(directory, 'sparse');
  writeFileSync(file, '');
  truncateSync(file, 2 ** 36);
  const [heard, enough] = [[] as number[], new AbortController()];
  const hashing = kernels.sha256File(file, enough.signal, (bytes) => {
    if (bytes > (heard.at(-1) ?? 0) && heard.push(bytes) === 2) enough.abort();
  });
  await expect(hashing).rejects.toThrow(/abort/);
  expect(heard[1]).toBeLessThan(2 ** 36);
});

test('an abort ends the hashing of a file with the reason of the signal', async () => {
  const file = join(directory, 'large');
  writeFileSync(file, new Uint8Array(64 << 20));
  const reason = new Error('enough');
  await expect(kernels.sha256File(file, AbortSignal.abort(reason))).rejects.toBe(reason);
  const controller = new AbortController();
  const hashing = kernels.sha256File(file, controller.signal);
  controller.abort(reason);
  await expect(hashing).rejects.toBe(reason);
});
