/** Gathers the comparisons for what guests computed of a release, in this run and before a type was added. */

import { comparison } from '../../../proto/formats/comparison.ts';
import type { LockedOutput, PureLock } from '../../../proto/formats/lockfile.ts';
import { type Comparison, GUESTS_FILE } from '../../../proto/reports/guests.ts';
import type { Plan } from '../../core/plan/plan.ts';
import type { FolderFiles } from '../../ports/index.ts';

/** @param before the release that the folder had */
export async function gatherComparisons(
  { plan, carried }: { readonly plan: Plan | undefined; readonly carried: readonly LockedOutput[] },
  compared: readonly Comparison[],
  [before, now]: readonly [PureLock | undefined, Pick<PureLock, 'imatrix' | 'outputs'>],
  folder: FolderFiles,
): Promise<Comparison[]> {
  const lines = new TextDecoder().decode(await folder.read(GUESTS_FILE)).split('\n');
  const units = new Set<string>(
    plan?.tasks.flatMap(({ extents }) => extents.map(({ unit }) => unit)),
  );
  const isStillIn = ({ sums, outputs, second }: Comparison): boolean => {
    if (outputs) return [...now.outputs, ...carried].some(({ sha256 }) => outputs.includes(sha256));
    return sums
      ? before?.imatrix?.sha256 === now.imatrix?.sha256
      : carried.length > 0 || second.units.some(([unit]) => units.has(unit));
  };
  const all = [...lines.flatMap(comparisonIn).filter(isStillIn), ...compared];
  return [
    ...new Map(all.map((each) => [each.first.signature + each.second.signature, each])).values(),
  ];
}

function comparisonIn(line: string): Comparison[] {
  try {
    return [comparison.parse(JSON.parse(line))];
  } catch {
    return [];
  }
}
