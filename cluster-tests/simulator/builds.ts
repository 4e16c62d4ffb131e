/**
 * Builds: the two programs of a simulated cluster that is upgraded while it measures.
 *
 *   scenario.older ──▶ WorldBuild of each process: the older one until its machine starts again
 */

import type { SelfTests } from '../../proto/self-tests.ts';

export interface WorldBuild extends SelfTests {
  /** What decides its numbers, beside weights and states; told in `hello`. */
  readonly salt: number;
}

/** Whether the older program computes the same numbers as the newest. */
export type OlderBuild = 'same' | 'other';

/** These are the types of the simulated models, and every pass has element-wise operations. */
function buildWith(salt: number): WorldBuild {
  const digest = String(salt).repeat(64);
  const types = ['F32', 'F16', 'BF16', 'Q8_0', 'Q4_0', 'Q5_1', 'IQ4_NL', 'Q4_K', 'Q6_K'].map(
    (type) => [type, digest],
  );
  return { salt, types: Object.fromEntries(types), operations: { elements: digest } };
}

const [newest, other] = [buildWith(0), buildWith(1)];

export function buildsOf(older: OlderBuild | undefined): {
  readonly older: WorldBuild;
  readonly newest: WorldBuild;
} {
  return { older: older === 'other' ? other : newest, newest };
}
