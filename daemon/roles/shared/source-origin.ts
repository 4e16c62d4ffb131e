/** Names a source as a lockfile does. */

import type { PureLock } from '../../../proto/formats/lockfile.ts';
import type { Source } from '../../ports/index.ts';

export type Origin = Pick<PureLock['source'], 'repository' | 'commit'>;

/** The repository and commit of the source; none for local files, or for a folder, which a lockfile cannot name. */
export function repositoryOf({ remote }: Source): Origin {
  if (remote === undefined || remote.folder !== undefined) return {};
  return { repository: remote.repository, commit: remote.commit };
}
