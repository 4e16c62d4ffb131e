/**
 * Checks that there is space for all files of a run, which may be on several disks.
 *
 *   parts to write ──▶ missingSpace ──▶ a sentence about the full disk, or undefined
 *
 * Parts on one disk count together: each alone might fit.
 */

import { sizeText } from '../../../proto/sizes.ts';
import { RESERVE_BYTES } from './fit.ts';

export interface Disk {
  /** The same for all folders on the disk. */
  readonly id: string;
  /** Its name for the user: its mount point, or its letter. */
  readonly drive: string;
  readonly freeBytes: number;
}

export interface WrittenPart {
  /** The part's name for the user, such as `outputs`. */
  readonly name: string;
  readonly bytes: number;
  /** Undefined if unknown. */
  readonly disk: Disk | undefined;
}

export function missingSpace(parts: readonly WrittenPart[]): string | undefined {
  const [full] = listFullDisks(parts);
  if (full === undefined) return undefined;
  const { here, drive, neededBytes, freeBytes } = full;
  const each = here.map(({ name, bytes }) => `${sizeText(bytes)} of ${name}`).join(' and ');
  return `${each} must be written to the drive ${drive}, which has ${sizeText(freeBytes)} free; ${shortfallText(neededBytes, freeBytes)}`;
}

/** The space to free on all disks together. */
export function countMissingBytes(parts: readonly WrittenPart[]): number {
  return listFullDisks(parts).reduce(
    (sum, { neededBytes, freeBytes }) => sum + neededBytes + RESERVE_BYTES - freeBytes,
    0,
  );
}

function listFullDisks(parts: readonly WrittenPart[]) {
  const disks = new Map(parts.flatMap(({ disk }) => (disk === undefined ? [] : [[disk.id, disk]])));
  return [...disks.values()].flatMap(({ id, drive, freeBytes }) => {
    const here = parts.filter(({ disk, bytes }) => disk?.id === id && bytes > 0);
    const neededBytes = here.reduce((sum, { bytes }) => sum + bytes, 0);
    const fits = neededBytes === 0 || neededBytes + RESERVE_BYTES <= freeBytes;
    return fits ? [] : [{ here, drive, neededBytes, freeBytes }];
  });
}

export function shortfallText(neededBytes: number, freeBytes: number): string {
  const missing = sizeText(neededBytes + RESERVE_BYTES - freeBytes);
  return `free another ${missing}, since quantd keeps ${sizeText(RESERVE_BYTES)} in reserve`;
}
