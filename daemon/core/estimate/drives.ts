/** Completes an estimate with what the run writes to each drive of this machine. */

import type { EstimatedDrive, EstimateFault, RunEstimate } from '../../../proto/events/estimate.ts';
import { hintOf } from '../../../proto/remedy.ts';
import { countMissingBytes, missingSpace, type WrittenPart } from './disk-space.ts';
import { estimateFaults, roundUp } from './fit.ts';

/**
 * @param written all parts
 * @param required those on the data directory's drive that must fit, if the outputs are on another one
 */
export function withDrives(
  estimate: RunEstimate,
  written: readonly WrittenPart[],
  required: readonly WrittenPart[],
): RunEstimate {
  const drives = listDrives(written);
  const diskOffered = drives.reduce((sum, { freeBytes }) => sum + (freeBytes ?? Infinity), 0);
  const isSummed = drives.length > 1 && Number.isFinite(diskOffered);
  const peers = estimate.peers.map((peer) =>
    peer.isLocal && isSummed ? { ...peer, diskOffered } : peer,
  );
  return { ...estimate, peers, drives, faults: [...estimate.faults, ...findDataFault(required)] };
}

function listDrives(parts: readonly WrittenPart[]): EstimatedDrive[] {
  const drives = new Map<string, EstimatedDrive>();
  for (const { name, bytes, disk } of parts) {
    if (disk === undefined || bytes === 0) continue;
    const known = drives.get(disk.id);
    drives.set(disk.id, {
      path: disk.drive,
      bytes: (known?.bytes ?? 0) + bytes,
      freeBytes: Number.isFinite(disk.freeBytes) ? disk.freeBytes : null,
      parts: [...new Set([...(known?.parts ?? []), name])],
    });
  }
  return [...drives.values()];
}

function findDataFault(parts: readonly WrittenPart[]): EstimateFault[] {
  const why = missingSpace(parts);
  const drive = parts[0]?.disk?.drive;
  if (why === undefined || drive === undefined) return [];
  const { code, what } = estimateFaults.dataDirectory;
  const hint = hintOf(estimateFaults.dataDirectory);
  const bytes = roundUp(countMissingBytes(parts));
  return [{ code, what, why, hint, remedies: [{ kind: 'room', bytes, drive, isForData: true }] }];
}
