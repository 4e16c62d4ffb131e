/** Lists the sizes that the windows of a run may have, and checks what they store against the disks. */

import { missingSpace, type WrittenPart } from '../estimate/disk-space.ts';
import { bytesOf } from '../mix/targets.ts';
import { totalBytes } from './byte-ranges.ts';
import type { RunConditions } from './conditions.ts';
import { canShareSums } from './disk-use.ts';
import type { RunSpec } from './run-spec.ts';

// More would hardly shorten a pipeline's waits, and delay the first computing by a longer download.
const LAYERS_PER_MACHINE = 4;

export function countCalibrating({ spec, machines }: RunConditions): number {
  const { calibration } = spec.passes;
  return calibration && !canShareSums(calibration.model, machines) ? 1 : 1 + machines.workers;
}

/** The numbers of layers, largest first. One machine gains nothing from more than one. */
export function listWindowSizes(run: RunConditions): number[] {
  const machines = countCalibrating(run);
  const length = machines === 1 ? 1 : LAYERS_PER_MACHINE * machines;
  return Array.from({ length }, (_, at) => length - at);
}

export function fitsBesideOutputs(run: RunConditions, parts: readonly WrittenPart[]): boolean {
  if (totalBytes(parts) > pooledWorkBytes(run)) return false;
  return missingSpace([run.disks.outputs, ...parts]) === undefined;
}

/** Outputs that stay on their machines need the space of all disks. The rest is for this machine's layers and the workers'. */
export function pooledWorkBytes({ spec, disks, machines }: RunConditions): number {
  if (!spec.keepsOutputsRemote) return Infinity;
  return ((disks.out?.freeBytes ?? 0) + machines.workersBytes - remoteOutputBytes(spec)) / 2;
}

export function remoteOutputBytes({ keepsOutputsRemote, expected }: RunSpec): number {
  return keepsOutputsRemote ? bytesOf([...expected.named, ...expected.mixes.flat()]) : 0;
}
