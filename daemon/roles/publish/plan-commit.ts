/**
 * Decides what the commit writes and deletes.
 *
 *   the files to publish, the repository ──▶ planCommit ──▶ CommitPlan
 */

import type { PublishFile } from '../../../proto/events/publish-plan.ts';
import { PUBLISHED_FILE } from '../../../proto/formats/published-record.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { PublishedState, PublishTarget, SentFile } from '../../ports/index.ts';
import { OwnFiles } from './own-files.ts';
import { memoryFile } from './sent-files.ts';

export const ATTRIBUTES_FILE = '.gitattributes';

export type PlannedFile = SentFile & Pick<PublishFile, 'state'>;

export interface CommitPlan {
  /** All that the repository should have afterwards, with the record. Sorted by name. */
  readonly files: readonly PlannedFile[];
  /** Those of them that would replace a file that is not quantd's. */
  readonly conflicts: readonly string[];
  /** Files that quantd has uploaded before, and that are no longer part of the release. */
  readonly stale: readonly string[];
  /** The stale files that the commit deletes. */
  readonly deleted: readonly string[];
  /** The other files of the repository, which stay. */
  readonly foreign: readonly string[];
}

interface Context {
  readonly target: PublishTarget;
  readonly sha256: Sha256;
  /** Whether to delete a stale file. */
  readonly prunes: (file: string) => boolean;
  readonly signal: AbortSignal;
}

/** @param repository undefined if it does not exist yet */
export async function planCommit(
  wanted: readonly SentFile[],
  repository: PublishedState | undefined,
  { target, sha256, prunes, signal }: Context,
): Promise<CommitPlan> {
  const own = await OwnFiles.read(repository, sha256);
  const withState = async (sent: SentFile): Promise<PlannedFile> => {
    const listed = repository?.files.get(sent.file);
    if (listed === undefined) return { ...sent, state: 'new' };
    return { ...sent, state: (await target.isSame(listed, sent, signal)) ? 'same' : 'changed' };
  };
  // The hub keeps .gitattributes in every repository.
  const names = new Set([...wanted.map(({ file }) => file), ATTRIBUTES_FILE, PUBLISHED_FILE]);
  const [stale, foreign]: [string[], string[]] = [[], []];
  for (const file of [...(repository?.files.keys() ?? [])].sort()) {
    if (!names.has(file)) ((await own.has(file)) ? stale : foreign).push(file);
  }
  const files: PlannedFile[] = [];
  for (const sent of wanted) {
    const planned = await withState(sent);
    // Other people's files may depend on the lines of that file. Without any, it is only the hub's default.
    const isShared =
      sent.file === ATTRIBUTES_FILE && planned.state === 'changed' && foreign.length > 0;
    if (isShared && !(await own.has(sent.file))) foreign.unshift(sent.file);
    else files.push(planned);
  }
  const uploaded = files.filter(({ file, state }) => state !== 'same' || own.lists(file));
  const record = own.nextRecord(
    uploaded,
    stale.filter((file) => !prunes(file)),
  );
  files.push(await withState(memoryFile(PUBLISHED_FILE, record, sha256)));
  files.sort((a, b) => (a.file < b.file ? -1 : 1));
  const conflicts = await findConflicts(files, own);
  return { files, conflicts, stale, deleted: stale.filter(prunes), foreign };
}

async function findConflicts(files: readonly PlannedFile[], own: OwnFiles): Promise<string[]> {
  const conflicts: string[] = [];
  for (const { file, state } of files) {
    if (state === 'changed' && file !== ATTRIBUTES_FILE && !(await own.has(file)))
      conflicts.push(file);
  }
  return conflicts;
}
