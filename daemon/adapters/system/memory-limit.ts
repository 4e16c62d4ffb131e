/** Reads the memory limit of this process. Node ignores the limits of parent cgroups. */

import { readFileSync } from 'node:fs';
import { posix } from 'node:path';

/** In bytes: the lowest limit of this cgroup and its ancestors; infinite if there is none. */
export function cgroupMemoryLimit(root = '/'): number {
  const groups = readOrEmpty(posix.join(root, 'proc/self/cgroup'));
  const version1 = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(\/.*)$/m.exec(groups)?.[1];
  const folder = posix.join(
    root,
    version1 === undefined ? 'sys/fs/cgroup' : 'sys/fs/cgroup/memory',
  );
  const files = version1 === undefined ? ['memory.max', 'memory.high'] : ['memory.limit_in_bytes'];
  let bytes = Number.POSITIVE_INFINITY;
  let group = version1 ?? /^0::(\/.*)$/m.exec(groups)?.[1] ?? '/';
  for (; ; group = posix.dirname(group)) {
    // Without a limit the text is "max".
    const limits = files.map((file) => Number(readOrEmpty(posix.join(folder, group, file))));
    bytes = Math.min(bytes, ...limits.filter((limit) => limit > 0));
    if (group === '/') return bytes;
  }
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
