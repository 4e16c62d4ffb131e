/**
 * Builds: the two programs of a simulated cluster that is upgraded while it measures.
 *
 *   scenario.older ──▶ WorldBuild of each process: the older one until its machine starts again
 */

import { readSelfTests } from '../../kernels/self-tests.mjs';
import type { Digests, SelfTests } from '../../proto/self-tests.ts';

export interface WorldBuild extends SelfTests {
  /** What decides its numbers, beside weights and states; told in `hello`. */
  readonly salt: number;
}

/** Whether the older program computes the same numbers as the newest. */
export type OlderBuild = 'same' | 'other';

const otherDigests = (digests: Digests): Digests =>
  Object.fromEntries(Object.keys(digests).map((name) => [name, 'f'.repeat(64)]));

const newest: WorldBuild = { ...readSelfTests(), salt: 0 };
const other: WorldBuild = {
  salt: 1,
  types: otherDigests(newest.types),
  operations: otherDigests(newest.operations),
};

export function buildsOf(older: OlderBuild | undefined): {
  readonly older: WorldBuild;
  readonly newest: WorldBuild;
} {
  return { older: older === 'other' ? other : newest, newest };
}
