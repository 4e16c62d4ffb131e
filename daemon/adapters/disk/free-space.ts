/** Measures the free space of a disk, also of shared folders whose `statfs` is unusual. */

import { execFile } from 'node:child_process';
import { realpath, stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { system } from '../system/system.ts';

const USUAL_BLOCK_BYTES_MAX = 4096;

/** Caches the block size of each device. */
const blockSizes = new Map<number, Promise<number>>();

/** The free space of the disk with this path; infinite if it reports no size, as some object stores do. */
export async function freeBytes(path: string): Promise<number> {
  const found: { blocks: number; bavail: number; bsize: number; frsize?: number } =
    await statfs(path);
  if (found.blocks === 0) return Number.POSITIVE_INFINITY;
  return found.bavail * (found.frsize || (await blockBytes(path, found.bsize)));
}

/** The name of the drive with this path, which exists: its mount point, or its letter. */
export async function findDrive(path: string): Promise<string> {
  let top = await realpath(path).catch(() => path);
  const { dev } = await stat(top);
  while (dirname(top) !== top && (await stat(dirname(top)).catch(() => undefined))?.dev === dev)
    top = dirname(top);
  return system.toPortablePath(top);
}

/**
 * Linux counts blocks in `f_frsize`, which older versions of Node do not return. `f_bsize` is only the preferred
 * size of a transfer, and on virtiofs 256 times as large.
 */
async function blockBytes(path: string, bsize: number): Promise<number> {
  if (process.platform !== 'linux' || bsize <= USUAL_BLOCK_BYTES_MAX) return bsize;
  const { dev } = await stat(path);
  const bytes =
    blockSizes.get(dev) ??
    promisify(execFile)('stat', ['-f', '-c', '%S', '--', path]).then(
      ({ stdout }) => Number(stdout) || bsize,
      () => bsize,
    );
  blockSizes.set(dev, bytes);
  return bytes;
}
