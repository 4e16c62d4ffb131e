/** Describes a planned update for the user. */

import type { UpdatePlan } from '../../../proto/events/update-plan.ts';
import type { ReleaseRequest } from '../../../proto/requests/requests.ts';
import { listChangedKeys } from '../../core/plan/header-changes.ts';
import { parseLayout } from '../../core/release/update/new-header.ts';
import type { CarryCheck, Work } from '../release/carry/plan-carrying.ts';
import type { Origin } from '../shared/source-origin.ts';
import type { Base } from './open-base.ts';

/** An update that leaves every remaining GGUF as it is. */
export function describeEdit(
  { lockFile: { lock }, outDir, target, isUnpublished }: Base,
  removed: readonly string[],
): UpdatePlan {
  const place = { model: lock.model.name, path: outDir, repository: target?.repository };
  const files = { sourceFiles: [], keys: [], headers: [], made: [], removed };
  const bytes = { streamedBytes: 0, headerBytes: 0, changedBytes: 0 };
  return { ...place, ...files, ...bytes, isCurrent: false, isUnpublished };
}

export function describeUpdate(
  base: Base,
  request: ReleaseRequest,
  removed: readonly string[],
  { work, check, origin }: { work: Work; check: CarryCheck; origin: Origin },
): UpdatePlan {
  const { lock } = base.lockFile;
  const changed = check.headers.filter(({ isChanged }) => isChanged);
  const keys = changed.flatMap(({ locked, old, layout }) => {
    const planned = parseLayout(locked.file, layout);
    return [...listChangedKeys(old.gguf, planned), ...listChangedKeys(planned, old.gguf)];
  });
  const sum = (headers: typeof changed, of: 'fileBytes' | 'dataStart'): number =>
    headers.reduce((total, { layout }) => total + layout[of], 0);
  const [from, to] = [lock.source.commit, origin.commit];
  const made = [...work.made, ...work.postponed].map(({ name }) => name);
  const hasChanges =
    from !== to ||
    work.hasRun ||
    changed.length + removed.length + check.changedFiles.length > 0 ||
    request.chatTemplate !== lock.options.chatTemplate ||
    (check.why ?? request.card ?? request.addRebuilt) !== undefined;
  return {
    ...describeEdit(base, removed),
    commits: from && to && from !== to ? { from, to } : undefined,
    sourceFiles: check.changedFiles,
    otherTensors: check.why,
    keys: [...new Set(keys)],
    headers: changed.map(({ locked }) => locked.file),
    made,
    streamedBytes: sum(
      changed.filter(({ folder }) => folder.isOnHub),
      'fileBytes',
    ),
    headerBytes: sum(changed, 'dataStart'),
    changedBytes: sum(changed, 'fileBytes'),
    isCurrent: !hasChanges,
  };
}
