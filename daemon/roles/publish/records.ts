/** Makes the two records of a commit: the repository's of what quantd has uploaded, and the folder's of what it has seen. */

import { LOCK_FILE, type LockFile } from '../../../proto/formats/lockfile.ts';
import { PUBLISHED_FILE, PUBLISHED_SCHEMA } from '../../../proto/formats/published-record.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import {
  type CommitPlan,
  isOfRelease,
  listSeenFiles,
  type OnHub,
  type Seen,
  type States,
} from '../../core/release/plan-commit.ts';
import { encoded } from '../release/digested-folder.ts';
import { memoryFile, type PlannedFile } from './sent-files.ts';

/** A file that others have put there does not become quantd's, even if it has the same bytes. */
export function recordFile(
  planned: readonly PlannedFile[],
  { deleted }: CommitPlan,
  hub: OnHub | undefined,
  sha256: Sha256,
): PlannedFile {
  const stays = ([file, digest]: [string, string]): boolean =>
    hub?.files.get(file) === digest && file !== PUBLISHED_FILE && !deleted.includes(file);
  const next = new Map([...(hub?.recorded ?? [])].filter(stays));
  for (const { file, sha256: digest, state } of planned)
    if (state !== 'same' || hub?.recorded.has(file)) next.set(file, digest);
  const files = [...next.keys()].sort().map((file) => ({ file, sha256: next.get(file) }));
  const text = JSON.stringify({ schema: PUBLISHED_SCHEMA, files }, undefined, 1);
  const sent = memoryFile(PUBLISHED_FILE, encoded(`${text}\n`), sha256);
  if (!hub?.files.has(PUBLISHED_FILE)) return { ...sent, state: 'new' };
  return { ...sent, state: hub.files.get(PUBLISHED_FILE) === sent.sha256 ? 'same' : 'changed' };
}

export function seenAfter(
  planned: readonly PlannedFile[],
  lock: LockFile,
  { seen, hub }: States,
  { stale }: CommitPlan,
): Seen {
  const isOwn = ({ file, state }: PlannedFile): boolean =>
    state !== 'same' || hub?.recorded.has(file) === true;
  const sent = planned.filter(isOwn).map(({ file, sha256 }) => [file, sha256] as const);
  const left = stale.map((file) => [file, hub?.files.get(file) ?? ''] as const);
  const all = [...Object.entries(listSeenFiles(seen, hub)), ...left, ...sent];
  return {
    lock: planned.find(({ file }) => file === LOCK_FILE)?.sha256,
    files: Object.fromEntries(all.filter(([file]) => !isOfRelease(file, lock))),
  };
}
