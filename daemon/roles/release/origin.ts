/** Where a release's source came from, as its lockfile records it, and where an update finds it again. */

import type { LockFile, PureLock } from '../../../proto/formats/lockfile.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { findChecked, keepChecked } from '../sums/finished-matrices.ts';
import type { PrivateTextPorts } from './private-texts.ts';

const COMMIT_SUFFIX = /@[0-9a-f]{40,64}$/;

/** What an update follows: the source as it was named, without a commit. Undefined for a local one. */
export function followedSource(
  given: string,
  { source }: Pick<PureLock, 'source'>,
): string | undefined {
  if (source.repository === undefined || !given.startsWith(HUB_PREFIX)) return undefined;
  return given.slice(HUB_PREFIX.length).replace(COMMIT_SUFFIX, '');
}

const idOf = ({ source }: Pick<PureLock, 'source'>, { sha256 }: PrivateTextPorts): string =>
  runId(sha256, ['place of a source', ...source.files.map((file) => file.sha256)]);

/** The place of a source that the lockfile does not name stays in the data directory, and never in a release. */
export async function rememberSource(
  given: string,
  lock: Pick<PureLock, 'source'>,
  ports: PrivateTextPorts,
): Promise<void> {
  if (lock.source.repository !== undefined) return;
  await keepChecked(idOf(lock, ports), new TextEncoder().encode(given), ports);
}

/** The source that an update follows. Of a lockfile it takes nothing but the name of a repository. */
export async function findSource(
  { lock, run }: LockFile,
  ports: PrivateTextPorts,
): Promise<string | undefined> {
  const { repository, files } = lock.source;
  if (repository === undefined) {
    const stored = await findChecked(idOf(lock, ports), ports);
    return stored && new TextDecoder().decode(stored.bytes);
  }
  const gguf = files.find(({ file }) => file.endsWith('.gguf'));
  return `${HUB_PREFIX}${run.source ?? (gguf ? `${repository}/${gguf.file}` : repository)}`;
}
