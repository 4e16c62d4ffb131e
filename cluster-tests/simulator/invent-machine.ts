/** Draws the speed and the resources of a machine for a run that only quantizes. */

import type { Life } from './daemons.ts';
import type { KernelSpeed } from './fakes/kernels.ts';
import type { GeneratedModel } from './model.ts';
import type { Rng } from './rng.ts';
import type { Scenario } from './scenario.ts';

interface Duties {
  readonly isCoordinator: boolean;
  /** The space that it needs for outputs. */
  readonly outputBytes: number;
}

/**
 * A machine has memory for some tasks at least, but seldom for all. Where the coordinator makes nothing itself, the
 * last worker alive must have space for the whole source.
 */
export function inventMachine(
  rng: Rng,
  { kind, coordinatorWorks }: Scenario,
  { tasks, sourceBytes }: GeneratedModel['plan'],
  { isCoordinator, outputBytes }: Duties,
): Pick<Life, 'speed' | 'offer'> {
  const speed = inventSpeed(rng, kind !== 'troubled');
  const largest = Math.max(...tasks.map(({ memoryBytes }) => memoryBytes));
  const sourceShares = coordinatorWorks ? [0, 0.2, 0.5, 1, 2] : [1, 2];
  const offer = {
    threads: rng.between(1, 4),
    ramBytes: largest * rng.between(1, 6),
    diskBytes: Math.ceil(sourceBytes * rng.pick(sourceShares)) + outputBytes,
    bytesPerSecond: isCoordinator && !coordinatorWorks ? 0 : Math.ceil(speed.bytesPerMs * 1000),
  };
  return { speed, offer };
}

function inventSpeed(rng: Rng, isEven: boolean): KernelSpeed {
  if (isEven) return { leastMs: rng.between(5, 50), bytesPerMs: 10_000 };
  return { leastMs: rng.skewed(1, 3_000), bytesPerMs: rng.skewed(100, 100_000) };
}
