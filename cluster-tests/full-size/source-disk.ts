/** Counts how often a command reads a local source. The source is alone on a loop device, which sees every page cache miss. */

import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { makeMemoryGroup } from '../support/cgroups.ts';
import { type Layout, totalBytes } from '../support/checkpoints/layouts.ts';
import { type VirtualCheckpoint, writeVirtual } from '../support/checkpoints/virtual.ts';
import { startDaemon } from '../support/cluster.ts';
import { currentStage, startRun } from '../support/cluster-run.ts';
import { makeScratch } from '../support/quantd.ts';
import { sampleUntil } from '../support/sample-until.ts';
import { createImage, withUncachedImage } from '../support/small-disk.ts';

export interface SourceDisk {
  readonly mountPoint: string;
  /** The checkpoint's folder, which exists only while a command is measured. */
  readonly source: string;
  readonly sourceBytes: number;
}

/** Bytes read, in multiples of the source's size. */
export interface Reads {
  readonly total: number;
  /** A read counts for the stage that last reported progress. */
  readonly byStage: ReadonlyMap<string, number>;
}

const SECTOR_BYTES = 512;
// With less, the daemon itself would not fit.
const MEMORY_BYTES_MIN = 512 << 20;

/** Writes the image `<mountPoint>.img`. Needs root. */
export async function createSourceDisk(
  mountPoint: string,
  checkpoint: VirtualCheckpoint,
  layout: Layout,
): Promise<SourceDisk> {
  const source = join(mountPoint, 'generated');
  const sourceBytes = totalBytes(checkpoint.tensors);
  createImage(mountPoint, 1.05 * sourceBytes + (32 << 20));
  await withUncachedImage(mountPoint, () => writeVirtual(source, checkpoint, layout));
  return { mountPoint, source, sourceBytes };
}

/** Runs `quantd COMMAND SOURCE OPTIONS…` on a new daemon, with nothing of the source in the page cache. */
export async function measureReads(
  { mountPoint, source, sourceBytes }: SourceDisk,
  [command = '', ...options]: readonly string[],
  memoryBytes: number = Math.max(MEMORY_BYTES_MIN, Math.round(sourceBytes / 3)),
): Promise<Reads> {
  return await withUncachedImage(mountPoint, async (device) => {
    const data = await makeScratch('reads-data');
    const group = makeMemoryGroup(memoryBytes);
    try {
      await startDaemon(['up'], { data: data.path, prefix: group.prefix });
      const before = bytesRead(device);
      const run = startRun([command, source, ...options, '--json'], data.path);
      const byStage = new Map<string, number>();
      let total = 0;
      const sample = (): void => {
        const stage = currentStage(run);
        const now = (bytesRead(device) - before) / sourceBytes;
        byStage.set(stage, (byStage.get(stage) ?? 0) + now - total);
        total = now;
      };
      await sampleUntil(run.done, 50, sample);
      sample();
      if (group.killCount() > 0) throw new Error(`out of memory in the stage ${currentStage(run)}`);
      await run.done;
      return { total, byStage };
    } finally {
      await group.remove();
      await data.remove();
    }
  });
}

function bytesRead(device: string): number {
  const counters = readFileSync(`/sys/block/${basename(device)}/stat`, 'utf8');
  const [, , sectors] = counters.trim().split(/\s+/);
  return Number(sectors) * SECTOR_BYTES;
}

export function formatReads({ total, byStage }: Reads): string {
  const stages = [...byStage].map(([stage, reads]) => `${stage} ${reads.toFixed(2)}`);
  return `${total.toFixed(2)} reads of the source (${stages.join(', ')})`;
}
