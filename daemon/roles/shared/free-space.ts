/** Refuses to start writing what would fill the disk. */

import { FaultError } from '../../../proto/fault.ts';
import { sizeText } from '../../../proto/sizes.ts';
import { shortfallText } from '../../core/estimate/disk-space.ts';
import { RESERVE_BYTES } from '../../core/estimate/fit.ts';
import { outputFaults } from './faults.ts';

/** @throws FaultError QD-6003 */
export function checkFreeSpace(folder: string, neededBytes: number, freeBytes: number): void {
  if (neededBytes <= 0 || neededBytes + RESERVE_BYTES <= freeBytes) return;
  const sizes = `${sizeText(neededBytes)} must be written, and the disk has ${sizeText(freeBytes)} free`;
  const why = `${sizes}; ${shortfallText(neededBytes, freeBytes)}`;
  throw new FaultError(outputFaults.notEnoughDisk, { file: folder, why });
}
