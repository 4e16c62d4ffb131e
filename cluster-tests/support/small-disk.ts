/**
 * Small disk: a file system of a test's own, which is full or read-only when the test wants it.
 *
 *   path, size ──▶ withSmallDisk ──▶ a mounted tmpfs, for as long as the work takes
 *   path, size ──▶ ImageDisks ──▶ ext4 in a sparse file: of any size, and its files do not count as memory
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { codeOf } from '../../proto/system-faults.ts';

export interface SmallDisk {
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
        try {
          writeFileSync(join(path, 'filling'), new Uint8Array(bavail * bsize - bytesLeft));
        } catch (error) {
          // A run may have written meanwhile.
          if (codeOf(error) !== 'ENOSPC') throw error;
        }
      },
      closeForWriting: () => {
        execFileSync('mount', ['-o', 'remount,ro', path]);
      },
    });
  } finally {
    execFileSync('umount', ['--lazy', path]);
  }
}

/** Writes an empty file system to `<path>.img`. */
export function createImage(path: string, bytes: number): void {
  const image = `${path}.img`;
  rmSync(image, { force: true });
  execFileSync('truncate', ['-s', String(Math.ceil(bytes)), image]);
  execFileSync('mkfs.ext4', [
    '-q',
    '-m0',
    '-b4096',
    // A worker has a file for each piece of its layers.
    `-N${bytes > 2 ** 32 ? 65_536 : 8192}`,
    '-O^has_journal,^resize_inode',
    image,
  ]);
}

function mountImage(path: string): void {
  mkdirSync(path, { recursive: true });
  execFileSync('mount', ['-o', 'loop', `${path}.img`, path]);
}

const findDevice = (path: string): string =>
  spawnSync('findmnt', ['-no', 'SOURCE', '--mountpoint', path], { encoding: 'utf8' }).stdout.trim();

/** Mounts `<path>.img` with direct I/O, so that the page cache holds its files once, as for a real disk. */
export async function withUncachedImage<Result>(
  path: string,
  work: (device: string) => Promise<Result>,
): Promise<Result> {
  // An interrupted test leaves its image mounted.
  if (findDevice(path) !== '') execFileSync('umount', [path]);
  mountImage(path);
  try {
    const device = findDevice(path);
    execFileSync('losetup', ['--direct-io=on', device]);
    return await work(device);
  } finally {
    execFileSync('umount', ['--lazy', path]);
  }
}

/** Needs root and mkfs.ext4. */
export class ImageDisks {
  readonly #mounted: string[] = [];

  mount(path: string, bytes: number): string {
    createImage(path, bytes);
    mountImage(path);
    this.#mounted.push(path);
    return path;
  }

  removeAll(): void {
    for (const path of this.#mounted.splice(0)) {
      execFileSync('umount', ['--lazy', path]);
      rmSync(`${path}.img`);
    }
  }
}
