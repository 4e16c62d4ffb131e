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
  const disks = new Map(parts.flatMap(({ disk }) => (disk === undefined ? [] : [[disk.id, disk]])));
  for (const [id, { freeBytes }] of disks) {
    const here = parts.filter(({ disk, bytes }) => disk?.id === id && bytes > 0);
    const needed = here.reduce((sum, { bytes }) => sum + bytes, 0);
    if (needed === 0 || needed + RESERVE_BYTES <= freeBytes) continue;
    const each = here.map(({ name, bytes }) => `${sizeText(bytes)} of ${name}`).join(' and ');
    return `${each} must be written to one disk, which has ${sizeText(freeBytes)} free; ${shortfallText(needed, freeBytes)}`;
  }
  return undefined;
}

export function shortfallText(neededBytes: number, freeBytes: number): string {
  const missing = sizeText(neededBytes + RESERVE_BYTES - freeBytes);
  return `free another ${missing}, since quantd keeps ${sizeText(RESERVE_BYTES)} in reserve`;
}
