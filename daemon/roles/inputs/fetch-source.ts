/** Downloads the tensor files of a repository once a plan needs them. */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { RemoteFiles, Source } from '../../ports/index.ts';
import { runFaults } from '../shared/faults.ts';
import type { Progress } from '../shared/progress.ts';
import { type DescribedSource, modelRead } from './describe-source.ts';
import { wantedFiles } from './fingerprint.ts';

/**
 * Does nothing for local sources, and nothing the second time.
 * @throws FaultError if it is interrupted, or if the hub sends other files than it lists
 */
export async function fetchSource(
  { remote }: Source,
  described: Pick<DescribedSource, 'model' | 'encoders' | 'files'>,
  progress: Progress,
  drain: AbortSignal,
): Promise<void> {
  if (remote === undefined) return;
  const wanted = wantedFiles(modelRead(described), described.files).map(({ file }) => file);
  await fetchFiles(remote, wanted, progress, drain);
}

export async function fetchFiles(
  remote: RemoteFiles,
  files: readonly string[],
  progress: Progress,
  drain: AbortSignal,
): Promise<void> {
  const bytes = await remote.missingBytes(files);
  if (bytes > 0) progress.begin('fetch', bytes);
  try {
    await remote.fetch(files, (part) => progress.add(part), drain);
  } catch (error) {
    throw drain.aborted ? interruptedDownload() : error;
  }
}

export function interruptedDownload(): FaultError {
  return new FaultError(runFaults.interrupted, { why: 'the source has not been downloaded yet' });
}

/** Reports the commit that the run uses. */
export function reportRepository({ remote, merged }: Source, report: Report): void {
  if (merged !== undefined) {
    for (const part of [merged.adapter, merged.base]) reportRepository(part, report);
    return;
  }
  if (remote === undefined) return;
  const { repository, commit, hubUrl } = remote;
  report({ type: 'repository', repository, commit, hubUrl });
}
