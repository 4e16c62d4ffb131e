/**
 * Reads the CPU quota of this process, such as that of `docker run --cpus`.
 *
 * A short benchmark ends before the quota throttles it, so it would make the machine seem too fast.
 */

import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';

/** In cores: the lowest quota of this cgroup and those above it; infinite if there is none. */
export async function cpuQuota(root = '/'): Promise<number> {
  const read = (...path: string[]): Promise<string> =>
    readFile(join(root, ...path), 'utf8').catch(() => '');
  const groups = await read('proc/self/cgroup');
  const version1 = /^\d+:(?:[^:]*,)?cpu(?:,[^:]*)?:(\/.*)$/m.exec(groups)?.[1];
  let cores = Number.POSITIVE_INFINITY;
  for (let path = version1 ?? /^0::(\/.*)$/m.exec(groups)?.[1] ?? '/'; ; path = dirname(path)) {
    const limit =
      version1 === undefined
        ? (await read('sys/fs/cgroup', path, 'cpu.max')).split(' ')
        : [
            await read('sys/fs/cgroup/cpu', path, 'cpu.cfs_quota_us'),
            await read('sys/fs/cgroup/cpu', path, 'cpu.cfs_period_us'),
          ];
    // Without a limit the quota is "max" or -1.
    const own = Number(limit[0]) / Number(limit[1]);
    if (own > 0) cores = Math.min(cores, own);
    if (path === '/') return cores;
  }
}
