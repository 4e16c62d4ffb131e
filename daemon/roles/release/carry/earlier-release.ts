/** The release that a new one builds on, with the places of its outputs: the folder, or its repository. */

import { FaultError } from '../../../../proto/fault.ts';
import type { LockedOutput, LockFile } from '../../../../proto/formats/lockfile.ts';
import { type GgufFile, parseGguf } from '../../../core/gguf/reader.ts';
import { rowsOf } from '../../../core/release/card/card-rows.ts';
import { updateFaults } from '../../../core/release/update/faults.ts';
import type { ReleaseFolder } from '../../../ports/release.ts';
import { digestFiles } from '../../inputs/fingerprint.ts';
import type { Session } from '../../runs/session.ts';
import { findOnHub, type HubPorts, type HubRelease } from '../hub-release.ts';
import { readHeader, readSome } from '../release-documents.ts';
import type { ReleasePorts } from '../release-ports.ts';
import { findHeader } from '../stored-headers.ts';

export interface EarlierRelease {
  readonly lockFile: LockFile;
  readonly outDir: string;
  /** Undefined for a dry run on a repository whose folder does not exist yet. */
  readonly local: ReleaseFolder | undefined;
  readonly hub: HubRelease | undefined;
}

export interface KeptOutput {
  readonly locked: LockedOutput;
  /** The folder that has its tensors. */
  readonly folder: ReleaseFolder;
  /** Set if it is a local file that lacks the header of the lockfile. */
  readonly isOutdated?: true;
}

export interface LockedHeader {
  readonly bytes: Uint8Array;
  readonly gguf: GgufFile;
}

/** The outputs that can be kept. One that lacks a part is made again as a whole. */
export async function findKept({ lockFile, local, hub }: EarlierRelease): Promise<KeptOutput[]> {
  const { lock } = lockFile;
  const here = new Set((await local?.list())?.map(({ file }) => file));
  const found = lock.outputs.flatMap((locked) => {
    const folder = here.has(locked.file) ? local : findOnHub(hub, locked) && hub?.folder;
    return folder === undefined ? [] : { locked, folder };
  });
  const isFound = (file: string): boolean => found.some(({ locked }) => locked.file === file);
  const lost = rowsOf(lock).flatMap(({ files }) => (files.every(isFound) ? [] : files));
  return found.filter(({ locked }) => !lost.includes(locked.file));
}

/**
 * A name proves nothing: the user may have retouched the file, or another folder may have published new weights. Only
 * an update that was interrupted or missed leaves another header, and it has stored the right one.
 * @throws FaultError otherFile
 */
export async function checkLocalOutputs(
  outputs: readonly KeptOutput[],
  outDir: string,
  { request, progress, drain: signal }: Session,
  ports: ReleasePorts,
): Promise<KeptOutput[]> {
  const checked: KeptOutput[] = [];
  for (const output of outputs) {
    const { file, sha256 } = output.locked;
    const readDigest = async (): Promise<string | undefined> => {
      const source = await ports.openSource(`${outDir}/${file}`, { signal });
      const own = (await source.list()).filter((entry) => entry.file === source.named);
      const digests = await digestFiles(source, own, progress, signal).finally(() =>
        source.close(),
      );
      return digests.get(source.named ?? '');
    };
    const isTrusted = output.folder.isOnHub || (request.kind === 'quantize' && request.dryRun);
    if (isTrusted || (await readDigest()) === sha256) checked.push(output);
    else if (await findHeader(outDir, output.locked, ports))
      checked.push({ ...output, isOutdated: true });
    else throw new FaultError(updateFaults.otherFile, { file });
  }
  return checked;
}

/**
 * The header that the lockfile names. An interrupted update may have replaced it in the file.
 * @throws FaultError otherFile
 */
export async function readLockedHeader(
  locked: LockedOutput,
  { outDir, local, hub }: EarlierRelease,
  ports: HubPorts,
): Promise<LockedHeader> {
  const { file } = locked;
  let bytes = await findHeader(outDir, locked, ports);
  for (const folder of [local, hub?.folder]) {
    const gguf = bytes === undefined && folder ? await readHeader(folder, file) : undefined;
    if (folder === undefined || gguf === undefined) continue;
    const found = await readSome(folder, file, gguf.dataStart - 1);
    if (ports.sha256(found).toHex() === locked.header) bytes = found;
  }
  const parsed = bytes && parseGguf(file, locked.bytes, bytes);
  if (bytes !== undefined && parsed?.kind === 'gguf') return { bytes, gguf: parsed.gguf };
  throw new FaultError(updateFaults.otherFile, { file, why: 'it has another header' });
}
