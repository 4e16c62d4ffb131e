/**
 * Finds the extents of an output that are known to be computed from proven source bytes.
 *
 *   assembler's extents, tasks with proven bytes ──▶ keepRight ──▶ extents that need not be recomputed
 */

import type { OutputExtentIndex } from '../../core/plan/extent-list.ts';
import type { OutputAssembler } from '../outputs/output-assembler.ts';

/**
 * The extents with proven bytes; an unsealed output forgets the others. Those of a sealed one
 * were proven before it was sealed.
 */
export function keepRight(
  assembler: OutputAssembler,
  extents: readonly OutputExtentIndex[],
  isRight: (extent: OutputExtentIndex) => boolean,
): readonly OutputExtentIndex[] {
  if (assembler.isSealed) return extents;
  const doubtful = extents.filter((extent) => !isRight(extent));
  if (doubtful.length === 0) return extents;
  assembler.forget(doubtful);
  return extents.filter(isRight);
}
