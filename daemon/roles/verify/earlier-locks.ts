/** Reads the lockfiles in which other versions have signed the tensors that an updated release keeps. */

import { FaultError } from '../../../proto/fault.ts';
import {
  earlierLockPath,
  LOCK_BYTES_MAX,
  type LockFile,
  type PureLock,
} from '../../../proto/formats/lockfile.ts';
import { hasSameTensors } from '../../core/release/changes.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { readLock } from '../../core/release/read-lock.ts';
import { checkSignature, SIGNATURE_BYTES_MAX, type Verify } from '../../core/release/signature.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import { readSome } from '../release/release-documents.ts';

/** @throws FaultError badLock if one lacks its signature, or those tensors */
export async function readEarlierLocks(
  folder: ReleaseFolder,
  lock: PureLock,
  verify: Verify,
): Promise<LockFile[]> {
  const lockFiles: LockFile[] = [];
  for (const { quantd, outputs } of lock.earlier ?? []) {
    const file = earlierLockPath(quantd);
    const bytes = await readSome(folder, file, LOCK_BYTES_MAX);
    const signature = await readSome(folder, `${file}.sig`, SIGNATURE_BYTES_MAX);
    if (checkSignature(bytes, signature, verify).signer === undefined)
      throw new FaultError(releaseFaults.badLock, { file, why: 'its signature is wrong' });
    const earlier = readLock(bytes);
    const other = lock.outputs
      .filter((output) => outputs.includes(output.file))
      .find((output) => !earlier.lock.outputs.some((old) => hasSameTensors(old, output)));
    if (other !== undefined) {
      const why = `it does not have the tensors of ${other.file}`;
      throw new FaultError(releaseFaults.badLock, { file, why });
    }
    lockFiles.push(earlier);
  }
  return lockFiles;
}
