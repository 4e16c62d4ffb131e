/** Sums up the passes of a run from its description alone, for placing the layers of a run that is not benchmarked. */

import type { RunWork } from '../schedule/homes.ts';
import type { Passes } from './passes.ts';
import { longestPass, type RunSpec } from './run-spec.ts';

/**
 * Undefined if the run has no pass. Quantizing is left out: only a benchmark relates it to the passes.
 * @param passes those that are still to run
 */
export function describedWork(spec: RunSpec, passes: Passes): RunWork | undefined {
  const pass = longestPass({ ...spec, passes });
  if (pass === undefined) return undefined;
  const { named, mixes } = spec.expected;
  const files = new Set([...named, ...mixes.flat()].map(({ name }) => name)).size;
  const scored = spec.scoreChunks === undefined ? 0 : (passes.score?.tokens ?? 0);
  return {
    layers: pass.layers,
    mayCut: (boundary) => pass.model.boundaries[boundary] !== undefined,
    measureTokens: passes.calibration?.tokens ?? 0,
    searchTokens: passes.search?.tokens ?? 0,
    searchSkips: passes.search?.skipped,
    scoreTokens: (1 + files) * scored,
    quantizing: 0,
    returned: 0,
  };
}
