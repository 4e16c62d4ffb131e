/**
 * Uploads the large files of a release to a hub's storage.
 *
 *   files ──▶ those that the storage lacks ──▶ one after the other from each machine   (read next: upload/file-upload.ts)
 */

import type { SentFile } from '../../ports/index.ts';
import { FileUpload, type UploadContext } from './upload/file-upload.ts';
import { findStored } from './upload/lfs-batch.ts';

/**
 * Resolves when the storage has all files; those that it has already are not read.
 * @throws FaultError otherBytes, a fault of the hub, or an error of reading
 */
export async function uploadFiles(files: readonly SentFile[], context: UploadContext) {
  const byMachine = new Map<string | undefined, SentFile[]>();
  for (const file of await listMissing(files, context)) {
    byMachine.set(file.machine, [...(byMachine.get(file.machine) ?? []), file]);
  }
  const failed = new AbortController();
  const signal = AbortSignal.any([context.signal, failed.signal]);
  const sendInTurn = async (queue: readonly SentFile[]): Promise<void> => {
    for (const file of queue) await new FileUpload(file, { ...context, signal }).send();
  };
  await Promise.all(
    [...byMachine.values()].map((queue) =>
      sendInTurn(queue).catch((error: unknown) => failed.abort(error)),
    ),
  );
  signal.throwIfAborted();
}

/**
 * Lists unfinished uploads first, since they expire, and then the rest by size. A hub that will not take
 * some file says so here, before hours are spent on the others.
 */
async function listMissing(
  files: readonly SentFile[],
  { transport, records, onSkipped, signal }: UploadContext,
): Promise<SentFile[]> {
  await records.prune();
  const known = await findStored(transport, files, signal);
  const begun: SentFile[] = [];
  const others: SentFile[] = [];
  const digests = new Set<string>();
  for (const file of files.toSorted((a, b) => a.bytes - b.bytes)) {
    if (digests.has(file.sha256)) continue;
    digests.add(file.sha256);
    if (known.has(file.sha256)) await records.remove(file);
    else ((await records.read(file)) === undefined ? others : begun).push(file);
  }
  const missing = [...begun, ...others];
  onSkipped(totalBytes(files) - totalBytes(missing));
  return missing;
}

export function totalBytes(files: readonly SentFile[]): number {
  return files.reduce((sum, { bytes }) => sum + bytes, 0);
}
