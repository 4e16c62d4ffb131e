/** Finds the disks that a run writes to, and what is still missing on them of its outputs and its source. */

import { type FaultDetail, FaultError } from '../../../proto/fault.ts';
import { remedies } from '../../../proto/remedy.ts';
import { missingSpace, type WrittenPart } from '../../core/estimate/disk-space.ts';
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

/**
 * @param outDir is named if its disk is the one that lacks space
 * @throws DiskTooSmall
 */
export function requireSpace(parts: readonly WrittenPart[], outDir?: string): void {
  for (const id of new Set(parts.map(({ disk }) => disk?.id))) {
    const here = parts.filter(({ disk }) => disk?.id === id);
    const why = missingSpace(here);
    if (why !== undefined) throw new DiskTooSmall(id, why, outDir ? adviseOn(here, outDir) : {});
  }
}

/** Cleaning frees only the disk of the data directory, and another folder helps only the outputs. */
function adviseOn(parts: readonly WrittenPart[], outDir: string): FaultDetail {
  const { freeSpace, folder, clean, retry } = remedies;
  if (!parts.some(({ name }) => name === 'outputs')) return { remedies: [freeSpace, clean, retry] };
  const isShared = parts.some(({ name }) => name === 'download' || name === 'sums');
  return { file: outDir, remedies: [freeSpace, folder, ...(isShared ? [clean] : [])] };
}

export async function findDisk(
  directory: string,
  { freeSpaceOf }: RunPorts,
): Promise<WrittenPart['disk']> {
  const space = await freeSpaceOf(directory, []);
  return space && { id: space.disk, freeBytes: space.freeBytes };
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
