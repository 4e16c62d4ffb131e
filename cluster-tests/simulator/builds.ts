/**
 * Builds: the two programs of a simulated cluster that is upgraded while it measures.
 *
 *   scenario.older ──▶ WorldBuild of each process: the older one until its machine starts again
 */

import { releasedOperations, releasedTypes } from '../../daemon/core/plan/earlier-kernels.ts';
import type { Digests, SelfTests } from '../../proto/self-tests.ts';

export interface WorldBuild extends SelfTests {
  /** What decides its numbers, beside weights and states; told in `hello`. */
  readonly salt: number;
  /** 0.1.0 stores its sums under a name that tells no arithmetic. */
  readonly namesArithmetic: boolean;
}

/** `same` and `other` are 0.1.0, whose numbers are those of the newest or not. */
export type OlderBuild = 'same' | 'other' | 'named';

const otherDigests = (digests: Digests): Digests =>
  Object.fromEntries(Object.keys(digests).map((name) => [name, 'f'.repeat(64)]));
const otherOperations = otherDigests(releasedOperations);
const otherTypes = otherDigests(releasedTypes);

const newest: WorldBuild = {
  salt: 0,
  types: releasedTypes,
  operations: releasedOperations,
  namesArithmetic: true,
};

export function buildsOf(older: OlderBuild | undefined): {
  readonly older: WorldBuild;
  readonly newest: WorldBuild;
} {
  switch (older) {
    case undefined:
      return { older: newest, newest };
    case 'same':
      return { older: { ...newest, namesArithmetic: false }, newest };
    case 'other':
      return {
        older: { ...newest, salt: 1, namesArithmetic: false },
        newest: { ...newest, operations: otherOperations },
      };
    case 'named':
      return {
        older: { ...newest, salt: 1, types: otherTypes, operations: otherOperations },
        newest,
      };
  }
}
