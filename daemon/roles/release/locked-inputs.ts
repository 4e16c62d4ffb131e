/**
 * Finds the calibration texts and the given imatrix of a release on this machine.
 *
 *   lockfile ──▶ the user's files, quantd's own text, the release's copies, or downloads of those ──▶ paths
 *
 * A lockfile names only files inside its release, so it cannot make quantd open any other.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { DEFAULT_DATASET } from '../../core/importance/text-names.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { type RebuildPaths, textsOf } from '../../core/release/rebuild.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { findText } from './private-texts.ts';
import { readSome } from './release-documents.ts';
import { GIVEN_BYTES_MAX } from './release-inputs.ts';

interface Given {
  /** The paths of the user's texts, in the order of the lockfile; empty if none are given. */
  readonly calibration: readonly string[];
  /** The folder for the files of a release on a hub. Without it, their paths name the repository. */
  readonly downloads?: string;
}

interface LockedInputs extends Pick<RebuildPaths, 'texts' | 'imatrix'> {
  /** The files in `downloads`. */
  readonly downloaded: readonly string[];
}

/** @throws FaultError privateTexts, otherTexts */
export async function findInputs(
  lock: PureLock,
  folder: ReleaseFolder,
  { calibration, downloads }: Given,
  ports: RunPorts,
  signal: AbortSignal,
): Promise<LockedInputs> {
  const downloaded: string[] = [];
  const locate = async (file: string): Promise<string> => {
    if (!folder.isOnHub || downloads === undefined) return `${folder.path}/${file}`;
    await ports.openFolder(downloads).write(file, await readSome(folder, file, GIVEN_BYTES_MAX));
    downloaded.push(file);
    return `${downloads}/${file}`;
  };
  const locked = textsOf(lock);
  if (calibration.length > 0 && calibration.length !== locked.length) {
    const why = `${calibration.length} given, but it was calibrated with ${locked.length}`;
    throw new FaultError(releaseFaults.otherTexts, { why });
  }
  const texts: string[] = [];
  for (const [index, text] of locked.entries()) {
    const path =
      calibration[index] ??
      (await findBuiltIn(text, ports, signal)) ??
      (await (text.file === undefined ? findText(text, ports, signal) : locate(text.file)));
    if (path === undefined) throw missingTexts(locked);
    texts.push(path);
  }
  const given = lock.calibration === undefined ? lock.imatrix : undefined;
  return { texts, imatrix: given && (await locate(given.file)), downloaded };
}

async function findBuiltIn(
  { name, sha256 }: { readonly name: string; readonly sha256: string },
  { textDirectory, kernels }: RunPorts,
  signal: AbortSignal,
): Promise<string | undefined> {
  if (name !== DEFAULT_DATASET) return undefined;
  const path = `${textDirectory}/${DEFAULT_DATASET}`;
  return (await kernels.sha256File(path, signal)).toHex() === sha256 ? path : undefined;
}

function missingTexts(texts: ReturnType<typeof textsOf>): FaultError {
  const why = texts.map(({ bytes, sha256 }) => `${bytes} bytes with SHA-256 ${sha256}`).join(', ');
  return new FaultError(releaseFaults.privateTexts, { why });
}
