/**
 * Small disk: a file system of a test's own, which is full or read-only when the test wants it.
 *
 *   path, size ──▶ withSmallDisk ──▶ a mounted tmpfs, for as long as the work takes
 */

import { execFileSync } from 'node:child_process';
import { mkdirSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

interface SmallDisk {
  readonly path: string;
  /** Takes all but so many bytes of what is free. */
  fill(bytesLeft?: number): void;
  closeForWriting(): void;
}

/** Needs root: see privileges.ts. */
export async function withSmallDisk(
  path: string,
  size: string,
  work: (disk: SmallDisk) => Promise<void>,
): Promise<void> {
  mkdirSync(path, { recursive: true });
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${size}`, 'tmpfs', path]);
  try {
    await work({
      path,
      fill: (bytesLeft = 0) => {
        const { bavail, bsize } = statfsSync(path);
        writeFileSync(join(path, 'filling'), new Uint8Array(bavail * bsize - bytesLeft));
      },
      closeForWriting: () => {
        execFileSync('mount', ['-o', 'remount,ro', path]);
      },
    });
  } finally {
    execFileSync('umount', ['--lazy', path]);
  }
}
