import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { cgroupMemoryLimit } from './memory-limit.ts';

const GROUPS = 'proc/self/cgroup';
const SLICE = 'sys/fs/cgroup/user.slice';
const inSlice = { [GROUPS]: '0::/user.slice/a.scope\n', [`${SLICE}/a.scope/memory.max`]: 'max\n' };

test.each([
  [Number.POSITIVE_INFINITY, {}],
  [Number.POSITIVE_INFINITY, inSlice],
  [4096, { ...inSlice, [`${SLICE}/memory.max`]: '4096\n' }],
  [2048, { ...inSlice, [`${SLICE}/memory.max`]: '4096\n', [`${SLICE}/memory.high`]: '2048\n' }],
  [
    1024,
    { [GROUPS]: '4:memory:/a/b\n0::/\n', 'sys/fs/cgroup/memory/a/memory.limit_in_bytes': '1024\n' },
  ],
])('reads a cgroup limit of %d bytes', (bytes, files) => {
  const root = mkdtempSync(join(tmpdir(), 'quantd-memory-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const [path, text] of Object.entries<string>(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  expect(cgroupMemoryLimit(root)).toBe(bytes);
});
