/** Cleans up a release's folder once the repository lists all its files with their digests. */

import type { Report } from '../../../proto/events/events.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { bytesText } from '../../../proto/sizes.ts';
import type { OutputDirectory, SentFile } from '../../ports/index.ts';
import type { HubPorts } from '../release/hub-release.ts';

export interface DeletePorts extends Pick<HubPorts, 'openFolder'> {
  readonly openOutputs: (directory: string) => Promise<OutputDirectory>;
}

interface Uploaded {
  readonly path: string;
  readonly lock: PureLock;
  /** Those whose SHA-256 the hub has confirmed. */
  readonly files: readonly SentFile[];
}

/** Deletes only outputs that are still the files that were hashed. The imatrix and the documents stay. */
export async function deleteUploaded(
  { path, lock, files }: Uploaded,
  ports: DeletePorts,
  report: Report,
): Promise<void> {
  const outputs = new Set(lock.outputs.map(({ file }) => file));
  const uploaded = files.filter(({ file, isUnchanged }) => outputs.has(file) && isUnchanged);
  if (uploaded.length === 0) return;
  let deletedBytes = 0;
  // The lock keeps out a run that would read or extend these files.
  const directory = await ports.openOutputs(path);
  try {
    for (const { file, bytes, isUnchanged } of uploaded) {
      if (await isUnchanged?.()) {
        await ports.openFolder(path).remove(file);
        deletedBytes += bytes;
      } else {
        report({
          type: 'notice',
          text: `${file} has changed since its upload, so it was not deleted`,
        });
      }
    }
  } finally {
    await directory.close();
  }
  const text = `deleted ${bytesText(deletedBytes)} of uploaded outputs from this disk`;
  if (deletedBytes > 0) report({ type: 'notice', text });
}
