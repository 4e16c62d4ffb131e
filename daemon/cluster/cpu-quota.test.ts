import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { cpuQuota } from './cpu-quota.ts';

const [groups, v1] = ['proc/self/cgroup', 'sys/fs/cgroup/cpu/cpu.cfs_'];

test.each([
  [Number.POSITIVE_INFINITY, {}],
  [Number.POSITIVE_INFINITY, { [groups]: '0::/\n', 'sys/fs/cgroup/cpu.max': 'max 100000\n' }],
  [
    1.5,
    {
      [groups]: '0::/a/b\n',
      'sys/fs/cgroup/a/cpu.max': '150000 100000\n',
      'sys/fs/cgroup/a/b/cpu.max': '400000 100000\n',
    },
  ],
  // A container of cgroup v1 sees its own group as the root.
  [
    0.5,
    {
      [groups]: '3:cpuset:/\n2:cpu,cpuacct:/docker/1\n0::/\n',
      [`${v1}quota_us`]: '25000\n',
      [`${v1}period_us`]: '50000\n',
    },
  ],
])('reads a cgroup quota of %d cores', async (cores, files) => {
  const root = await mkdtemp(join(tmpdir(), 'quantd-quota-'));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const [path, text] of Object.entries<string>(files)) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), text);
  }
  expect(await cpuQuota(root)).toBe(cores);
});
