/**
 * Finds the files of a release that are on other machines, using the record in its folder.
 *
 *   folder, lockfile ──▶ readRemoteOutputs ──▶ RemoteFile: its digest, its machine, and a reader
 */

import { FaultError } from '../../../proto/fault.ts';
import { LOCK_BYTES_MAX, LOCK_FILE, type LockFile } from '../../../proto/formats/lockfile.ts';
import {
  REMOTE_OUTPUTS_BYTES_MAX,
  REMOTE_OUTPUTS_FILE,
  type RemoteOutput,
} from '../../../proto/formats/remote-outputs-record.ts';
import { readLock } from '../../core/release/read-lock.ts';
import { parseRemoteOutputs } from '../../core/release/remote-outputs.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import { assemblyFaults } from '../outputs/assembly-faults.ts';
import { readSome } from './release-documents.ts';
import { type RemoteOutputPorts, RemoteOutputReader } from './remote-output-reader.ts';

export interface RemoteFile {
  readonly output: RemoteOutput;
  readonly reader: RemoteOutputReader;
}

/**
 * The files that are not in the folder itself; somebody may have copied some into it.
 * @param lock the lockfile, if it has been read already
 * @throws FaultError badLeft, badLock
 */
export async function readRemoteOutputs(
  folder: ReleaseFolder,
  ports: RemoteOutputPorts,
  lock?: LockFile,
): Promise<RemoteFile[]> {
  const here = new Set((await folder.list()).map(({ file }) => file));
  if (!here.has(REMOTE_OUTPUTS_FILE)) return [];
  const bytes = await readSome(folder, REMOTE_OUTPUTS_FILE, REMOTE_OUTPUTS_BYTES_MAX);
  const known = lock ?? (here.has(LOCK_FILE) ? await readOwnLock(folder) : undefined);
  const { release, outputs } = parseRemoteOutputs(bytes, known);
  return outputs
    .filter(({ file }) => !here.has(file))
    .map((output) => ({ output, reader: new RemoteOutputReader(output, release, ports) }));
}

async function readOwnLock(folder: ReleaseFolder): Promise<LockFile> {
  return readLock(await readSome(folder, LOCK_FILE, LOCK_BYTES_MAX));
}

/**
 * Asks every machine for the last bytes of each of its files.
 * @returns undefined if all answer, else a fault that names the missing files
 */
export async function missingOf(
  files: readonly RemoteFile[],
  signal: AbortSignal,
): Promise<FaultError | undefined> {
  const faults = await Promise.all(
    files.map(async ({ reader }) => {
      try {
        await reader.check(signal);
        return undefined;
      } catch (error) {
        if (!(error instanceof FaultError)) throw error;
        return error;
      }
    }),
  );
  const missing = faults.filter((fault) => fault !== undefined);
  if (missing.length <= 1) return missing[0];
  const file = missing.map(({ detail }) => detail.file).join(', ');
  const why = [...new Set(missing.map(({ detail }) => detail.why))].join('; ');
  return new FaultError(assemblyFaults.remoteOutputOffline, { file, why });
}
