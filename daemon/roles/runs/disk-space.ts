/** Finds the disks that a run writes to, and what is still missing on them of its outputs and its source. */

import { type FaultDetail, FaultError } from '../../../proto/fault.ts';
import { freeSpaceOn, remedies } from '../../../proto/remedy.ts';
import { sizeText } from '../../../proto/sizes.ts';
import { type Disk, missingSpace, type WrittenPart } from '../../core/estimate/disk-space.ts';
import { bytesOf } from '../../core/mix/targets.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import type { Source } from '../../ports/index.ts';
import { type DescribedSource, modelRead } from '../inputs/describe-source.ts';
import { wantedFiles } from '../inputs/fingerprint.ts';
import { outputFaults } from '../shared/faults.ts';
import type { RunPorts } from './run-ports.ts';

export class DiskTooSmall extends FaultError {
  readonly diskId: string | undefined;

  constructor(diskId: string | undefined, why: string, detail: FaultDetail = {}) {
    super(outputFaults.notEnoughDisk, { ...detail, why });
    this.diskId = diskId;
  }
}

/** Restarts a run with a work folder in `parent`. Its message is for the user. */
export class MoveWork extends Error {
  readonly parent: string;
  readonly hasDownloads: boolean;

  constructor(message: string, parent: string, hasDownloads: boolean) {
    super(message);
    this.parent = parent;
    this.hasDownloads = hasDownloads;
  }
}

export function describeMove(data: Disk, out: Disk, hasDownloads: boolean): string {
  const moved = hasDownloads ? 'downloads and sums' : 'sums';
  return `the data directory's drive ${data.drive} has only ${sizeText(data.freeBytes)} free, so the run keeps its ${moved} on the drive ${out.drive}`;
}

/** A partial download in the data directory is of no use afterwards, so it joins the cache, which is trimmed. */
export async function moveWork(move: MoveWork, { remote }: Source): Promise<never> {
  if (move.hasDownloads) await remote?.forget(false).catch(() => undefined);
  throw move;
}

/**
 * @param outDir is named if its disk is the one that lacks space
 * @throws DiskTooSmall
 */
export function requireSpace(parts: readonly WrittenPart[], outDir?: string): void {
  for (const disk of new Map(parts.map(({ disk }) => [disk?.id, disk])).values()) {
    const here = parts.filter((part) => part.disk?.id === disk?.id);
    const why = missingSpace(here);
    if (disk && why !== undefined)
      throw new DiskTooSmall(disk.id, why, adviseOn(here, disk, outDir));
  }
}

/** Cleaning frees only the disk of downloads and sums, and another folder helps only the outputs. */
function adviseOn(parts: readonly WrittenPart[], { drive }: Disk, outDir?: string): FaultDetail {
  const { folder, clean, retry } = remedies;
  const freeSpace = freeSpaceOn(drive);
  if (!parts.some(({ name }) => name === 'outputs' || name === 'matrix'))
    return { remedies: [freeSpace, clean, retry] };
  const isShared = parts.some(({ name }) => name === 'download' || name === 'sums');
  return { file: outDir, remedies: [freeSpace, folder, ...(isShared ? [clean] : [])] };
}

export async function findDisk(
  directory: string,
  { freeSpaceOf }: RunPorts,
): Promise<WrittenPart['disk']> {
  const space = await freeSpaceOf(directory, []);
  return space && { id: space.disk, drive: space.drive, freeBytes: space.freeBytes };
}

/** The names of all files that may have blocks of these outputs. */
export function filesOf(outputs: readonly Pick<OutputPlan, 'file'>[]): string[] {
  return outputs.flatMap(({ file }) => [file, `${file}.next`]);
}

/** The space that these files take already, finished or not. */
export async function allocatedBytes(
  outDir: string,
  outputs: Parameters<typeof filesOf>[0],
  ports: RunPorts,
): Promise<number> {
  if (outputs.length === 0) return 0;
  return (await ports.freeSpaceOf(outDir, filesOf(outputs)))?.allocatedBytes ?? 0;
}

export async function unwrittenBytes(
  outDir: string,
  outputs: readonly OutputPlan[],
  ports: RunPorts,
): Promise<number> {
  return Math.max(0, bytesOf(outputs) - (await allocatedBytes(outDir, outputs, ports)));
}

/** The part of a source that is still to be downloaded. */
export async function undownloadedBytes(
  { remote }: Source,
  described: DescribedSource,
): Promise<number> {
  const files = wantedFiles(modelRead(described), described.files).map(({ file }) => file);
  return (await remote?.missingBytes(files)) ?? 0;
}

/** As open-proof.ts decides: whether each machine downloads its own part, and none all of the source. */
export function workersDownload(
  { keepSource, sizes }: { readonly keepSource?: boolean; readonly sizes?: readonly unknown[] },
  source: Source,
  ports: RunPorts,
): boolean {
  if (source.remote?.ignoresRanges) return false;
  const needsAll = keepSource === true || sizes !== undefined || source.merged !== undefined;
  return !needsAll && (ports.network()?.peers().length ?? 0) > 0;
}
