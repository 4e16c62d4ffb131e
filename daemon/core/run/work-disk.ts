/** Decides whether a run keeps its downloads and sums on the drive of its outputs, instead of the data directory's. */

import { countMissingBytes, type WrittenPart } from '../estimate/disk-space.ts';
import { totalBytes } from './byte-ranges.ts';
import type { Disks, RunConditions } from './conditions.ts';
import { chooseStrategy, type Strategy } from './strategy.ts';

/**
 * The work moves if it fits only there, or if it would otherwise be streamed for lack of space.
 * @param strategy the one for the data directory's drive
 * @returns the run after the move; undefined if it stays
 */
export function planMovedWork(
  run: RunConditions,
  strategy: Strategy,
): { readonly conditions: RunConditions; readonly strategy: Strategy } | undefined {
  const { weights, disks, begun } = run;
  const { data, out } = disks;
  if (data === undefined || out === undefined || data.id === out.id) return undefined;
  // The finished windows of a resumed run would be lost.
  if (begun.stream !== undefined || begun.storedLayers !== undefined) return undefined;
  const isShort = countMissingBytes(listOnDataDisk(listWritten(run, strategy), disks)) > 0;
  if (!isShort && strategy.stream === undefined) return undefined;
  const head = disks.head.map((part) => ({ ...part, disk: out }));
  const conditions = {
    ...run,
    // A partial download starts again.
    weights: { ...weights, missingBytes: weights.missingBytes > 0 ? totalBytes(weights.files) : 0 },
    disks: { ...disks, data: out, head, cachedBytes: 0 },
  };
  const moved = chooseStrategy(conditions);
  if (countMissingBytes(listWritten(conditions, moved)) > 0) return undefined;
  return isShort || moved.stream === undefined ? { conditions, strategy: moved } : undefined;
}

/** All that a run writes on this machine. */
export function listWritten({ disks }: RunConditions, { disk }: Strategy): WrittenPart[] {
  return [disks.outputs, ...disks.head, ...disk.temporary];
}

/** The parts without which a run is refused. */
export function listRequired({ begun }: RunConditions, { disk, stream }: Strategy): WrittenPart[] {
  return [
    ...disk.required,
    ...disk.calibration,
    ...(begun.stream ? [] : (stream?.temporary ?? [])),
  ];
}

/** The cache counts as free space, since it is emptied for a run that needs the space. */
export function listOnDataDisk(
  parts: readonly WrittenPart[],
  { data, cachedBytes }: Disks,
): WrittenPart[] {
  const emptied = data && { ...data, freeBytes: data.freeBytes + cachedBytes };
  return parts.flatMap((part) => (part.disk?.id === data?.id ? { ...part, disk: emptied } : []));
}
