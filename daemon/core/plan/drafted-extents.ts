/**
 * Drafted extents: finds the extents of a draft that the output of a later plan can use.
 *
 *   extents in drafts of the outputs + the plan ──▶ draftedExtents ──▶ what the outputs begin with
 */

import type { UnitId } from '../ids/unit-id.ts';
import type { StoredExtent } from './extent-journal.ts';
import type { PlannedOutput } from './plan.ts';

/** An extent in the draft of an output. */
export interface DraftedExtent {
  readonly unit: UnitId;
  readonly offset: number;
  readonly bytes: number;
  readonly digest: Uint8Array;
  /** Its checksum, where it was made by this process. */
  readonly sum?: Uint8Array;
}

/** The drafted extents that the output needs, by their index in it. */
export function adoptedExtents(
  { extents }: Pick<PlannedOutput, 'extents'>,
  made: readonly DraftedExtent[],
): (StoredExtent & Pick<DraftedExtent, 'sum'>)[] {
  const at = new Map(made.map((extent) => [extent.offset, extent]));
  return extents.flatMap(({ unit, offset, bytes }, extent) => {
    const found = at.get(offset);
    if (found?.unit !== unit || found.bytes !== bytes) return [];
    const { digest, sum } = found;
    return [{ extent, digest, sum }];
  });
}
