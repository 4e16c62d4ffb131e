/** Takes over what an earlier release has measured and signed, for the outputs that are carried. */

import { FaultError } from '../../../../proto/fault.ts';
import {
  earlierLockPath,
  LOCK_FILE,
  LOCK_SCHEMA_OF_OPTIONS,
  type LockedOutput,
  type PureLock,
  SIGNATURE_FILE,
} from '../../../../proto/formats/lockfile.ts';
import { CARD_FILE, splitCard } from '../../../core/release/card/card-text.ts';
import { makeFaults } from '../../../core/release/make-faults.ts';
import { listEarlier, readCardMeasurements } from '../../../core/release/update/earlier-locks.ts';
import type { DigestedFolder } from '../digested-folder.ts';
import { MANIFEST_FILE } from '../release-inputs.ts';

export type Measurement = Pick<PureLock, 'calibration' | 'imatrix' | 'moments' | 'measured'>;

/** For a release without a run: its texts and its imatrix stay as they are. */
export async function keepMeasurement(
  lock: PureLock,
  folder: DigestedFolder,
): Promise<Measurement> {
  const { calibration, imatrix, moments } = lock;
  const files = calibration ? [...calibration.texts.map(({ file }) => file), MANIFEST_FILE] : [];
  for (const file of files) await keepFile(lock, file, folder);
  if (lock.schema >= LOCK_SCHEMA_OF_OPTIONS)
    return { calibration, imatrix, moments, measured: lock.measured };
  const { section = '' } = splitCard(new TextDecoder().decode(await folder.raw.read(CARD_FILE)));
  return { calibration, imatrix, moments, measured: readCardMeasurements(section) };
}

/** Copies the signed lockfile of each other version whose tensors the release keeps. */
export async function putEarlierLocks(
  lock: PureLock,
  outputs: readonly LockedOutput[],
  version: string,
  folder: DigestedFolder,
): Promise<PureLock['earlier']> {
  const earlier = listEarlier(lock, outputs, version);
  for (const { quantd } of earlier ?? []) {
    const file = earlierLockPath(quantd);
    if (quantd === lock.quantd) {
      await folder.put(file, await readNeeded(LOCK_FILE, folder));
      await folder.put(`${file}.sig`, await readNeeded(SIGNATURE_FILE, folder));
    } else for (const name of [file, `${file}.sig`]) await keepFile(lock, name, folder);
  }
  return earlier;
}

export async function keepFile(
  lock: PureLock,
  file: string,
  folder: DigestedFolder,
): Promise<void> {
  const sha256 = await folder.put(file, await readNeeded(file, folder));
  if (!lock.files.some((listed) => listed.file === file && listed.sha256 === sha256))
    throw new FaultError(makeFaults.changed, { file });
}

async function readNeeded(file: string, folder: DigestedFolder): Promise<Uint8Array> {
  const bytes = await folder.raw.read(file);
  if (bytes === undefined) throw new FaultError(makeFaults.changed, { file, why: 'it is missing' });
  return bytes;
}
