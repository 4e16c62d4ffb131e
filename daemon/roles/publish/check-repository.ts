/**
 * Decides whether a release may go into a repository, and who will see it there.
 *
 *   what the folder last saw, what the hub has now, what the command wants ──▶ checkRepository ──▶ the visibility
 *
 * A command that makes the release asks before its work, and every command asks before its commit.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import type { RepositoryRecord } from '../../../proto/formats/repository-record.ts';
import { updateFaults } from '../../core/release/update/faults.ts';
import type { PublishTarget } from '../../ports/index.ts';
import type { HubRelease } from '../release/hub-release.ts';
import { publishFaults } from '../release/publish-faults.ts';
import type { Origin } from '../shared/source-origin.ts';

const SOURCE_ROLES = ['source', 'base', 'mtp'] as const;

/** The models that went into a release. */
export type Sources = Partial<Record<(typeof SOURCE_ROLES)[number], Origin | undefined>>;

interface Visibility {
  readonly private?: boolean | undefined;
  readonly public?: boolean | undefined;
}

export interface Wanted extends Visibility {
  /** Of the folder's lockfile; undefined if it has none. */
  readonly lockDigest: string | undefined;
  /** Undefined if the files are no release. */
  readonly sources: Sources | undefined;
  /** The digest of the lockfile on the hub that the user has agreed to replace. */
  readonly replaces: string | undefined;
}

export interface States {
  readonly record: RepositoryRecord | undefined;
  /** Undefined if the repository does not exist. */
  readonly hub: HubRelease | undefined;
  readonly wanted: Wanted;
}

/** @returns whether the repository is private, or is to be. @throws FaultError published, otherVisibility, privateSource */
export async function checkRepository(
  target: PublishTarget,
  { record, hub, wanted }: States,
  signal: AbortSignal,
): Promise<boolean> {
  const { hubUrl, repository: file } = target;
  const seen = record?.repository === file && record.hubUrl === hubUrl ? record.lock : undefined;
  const { sources } = wanted;
  if (hub === undefined) {
    if (wanted.private || wanted.public) return wanted.private === true;
    // Somebody has deleted the repository, perhaps to take it out of sight.
    if (seen !== undefined || sources === undefined) return true;
    return !(await arePublic(Object.values(sources), target, signal));
  }
  checkVisibility(file, wanted, hub.state.isPrivate);
  const isPrivate = hub.state.isPrivate === true;
  if (sources === undefined) return isPrivate;
  const isContinued = [seen, wanted.lockDigest].includes(hub.lockDigest);
  if (hub.lockFile !== undefined && !isContinued && hub.lockDigest !== wanted.replaces) {
    const hint = updateFaults.published.hint.replace('ORG/NAME', file);
    throw new FaultError(updateFaults.published, { file, hint });
  }
  if (isPrivate || wanted.public) return isPrivate;
  const added = listNewSources(sources, hub.lockFile?.lock, isContinued);
  if (await arePublic(added, target, signal)) return false;
  throw new FaultError(publishFaults.privateSource, { file });
}

export const sourcesOf = ({ source, base, mtp }: PureLock): Sources => ({ source, base, mtp });

/** Those of which the repository has no release yet. A local model has no name, so it is known only by its folder. */
function listNewSources(sources: Sources, published: PureLock | undefined, isContinued: boolean) {
  return SOURCE_ROLES.map((role) => {
    const [own, there] = [sources[role], published?.[role]];
    const isSame = there !== undefined && there.repository === own?.repository;
    return isSame && (there.repository !== undefined || isContinued) ? undefined : own;
  });
}

/** Whether each is a public, ungated repository of the hub. */
async function arePublic(
  origins: readonly (Origin | undefined)[],
  target: PublishTarget,
  signal: AbortSignal,
): Promise<boolean> {
  for (const { repository, commit } of origins.filter((origin) => origin !== undefined)) {
    if (repository === undefined || commit === undefined) return false;
    if (!(await target.isPublic(repository, commit, signal))) return false;
  }
  return true;
}

/**
 * quantd never changes the visibility of a repository, since that would also affect its other files.
 * @throws FaultError otherVisibility
 */
export function checkVisibility(
  file: string,
  asked: Visibility,
  isPrivate: boolean | undefined,
): void {
  if (asked.private && isPrivate !== true) {
    const why = isPrivate === false ? 'it is public' : 'the hub does not say that it is private';
    const hint = 'make it private in its settings on the hub, or choose another --repo';
    throw new FaultError(publishFaults.otherVisibility, { file, why, hint });
  }
  if (asked.public === true && isPrivate === true) {
    const hint = 'make it public in its settings on the hub, or leave out --public';
    throw new FaultError(publishFaults.otherVisibility, { file, why: 'it is private', hint });
  }
}
