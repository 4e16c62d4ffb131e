/** Keeps the dated list of the changes that call for a new download, for the lockfile and the card. */

import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { listChangedKeys } from '../../core/plan/header-changes.ts';
import { isCompanion } from '../../core/plan/mmproj.ts';
import { findChange } from '../../core/release/changes.ts';
import { parseLayout } from '../../core/release/update/new-header.ts';
import type { PlannedHeader } from './carry/carried-outputs.ts';
import { readRepositoryRecord } from './hub-release.ts';
import type { ReleasePorts } from './release-ports.ts';

interface Before {
  readonly outDir: string;
  /** The release that the folder had. */
  readonly existing: PureLock | undefined;
  /** Of the outputs that were carried over. */
  readonly headers: readonly PlannedHeader[];
}

/** Nobody has downloaded a release that is not published, so its list stays as it is. */
export async function recordChanges(
  lock: Omit<PureLock, 'files'>,
  { outDir, existing, headers }: Before,
  ports: ReleasePorts,
): Promise<PureLock['changes']> {
  if (existing === undefined || !(await readRepositoryRecord(outDir, ports)))
    return existing?.changes;
  const models = headers.filter(({ locked }) => !isCompanion(locked.file, lock.model.name));
  const keys = models.flatMap(({ locked, old, layout, isChanged }) => {
    if (!isChanged) return [];
    const planned = parseLayout(locked.file, layout);
    return [...listChangedKeys(old.gguf, planned), ...listChangedKeys(planned, old.gguf)];
  });
  const change = findChange(existing, lock, models.length > 0 ? keys : undefined);
  if (change === undefined) return existing.changes;
  const date = new Date(ports.wallClock()).toISOString().slice(0, 'YYYY-MM-DD'.length);
  return [...(existing.changes ?? []), { date, ...change }];
}
