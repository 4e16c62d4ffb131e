/** Cleans up a release's folder once the repository lists all its files with their digests. */

import type { Report } from '../../../proto/events/events.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { bytesText } from '../../../proto/sizes.ts';
import type { OutputDirectory, PublishedState } from '../../ports/index.ts';
import type { HubPorts } from '../release/hub-release.ts';

export interface DeletePorts extends Pick<HubPorts, 'openFolder' | 'openRelease'> {
  readonly openOutputs: (directory: string) => Promise<OutputDirectory>;
}

/** Deletes only outputs whose SHA-256 the hub has confirmed. The imatrix and the documents stay. */
export async function deleteUploaded(
  path: string,
  { outputs }: PureLock,
  received: PublishedState,
  ports: DeletePorts,
  report: Report,
): Promise<void> {
  const here = new Set((await (await ports.openRelease(path)).list()).map(({ file }) => file));
  const uploaded = outputs.filter(
    ({ file, sha256 }) => here.has(file) && received.files.get(file)?.sha256 === sha256,
  );
  if (uploaded.length === 0) return;
  // The lock keeps out a run that would read or extend these files.
  const directory = await ports.openOutputs(path);
  try {
    for (const { file } of uploaded) await ports.openFolder(path).remove(file);
  } finally {
    await directory.close();
  }
  const bytes = uploaded.reduce((sum, output) => sum + output.bytes, 0);
  const text = `deleted ${bytesText(bytes)} of uploaded outputs from this disk`;
  report({ type: 'notice', text });
}
