/** Decides who will see the files. Nothing becomes public unless the user says so, or its sources are public. */

import { FaultError } from '../../../proto/fault.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import type { PublishRequest } from '../../../proto/requests/publish-request.ts';
import type { PublishedState, PublishTarget } from '../../ports/index.ts';
import { publishFaults } from '../release/publish-faults.ts';

/** Whether every model that went into the release is a public, ungated repository of the hub. */
export async function hasPublicSources(
  lock: PureLock | undefined,
  target: PublishTarget,
  signal: AbortSignal,
): Promise<boolean> {
  if (lock === undefined) return false;
  for (const source of [lock.source, lock.base, lock.mtp]) {
    if (source === undefined) continue;
    const { repository, commit } = source;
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
  asked: Partial<Pick<PublishRequest, 'private' | 'public'>>,
  { isPrivate }: Pick<PublishedState, 'isPrivate'>,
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
