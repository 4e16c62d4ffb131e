/**
 * Checks that the inputs of a release are here, before anything is computed.
 *
 *   PureLock + paths ──▶ compareInputs ──▶ nothing, or a fault with the first input that differs
 */

import { FaultError } from '../../../proto/fault.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { type RebuildPaths, textsOf } from '../../core/release/rebuild.ts';
import type { Kernels, Source } from '../../ports/index.ts';
import { digestFiles } from '../inputs/fingerprint.ts';
import type { OpenFile } from '../inputs/read-given-file.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import type { Progress } from '../shared/progress.ts';

interface InputPorts {
  readonly openSource: RunPorts['openSource'];
  readonly openFile: OpenFile;
  readonly kernels: Pick<Kernels, 'sha256File'>;
}

/** @throws FaultError otherInput, or a fault of opening the source */
export async function compareInputs(
  lock: PureLock,
  paths: RebuildPaths,
  ports: InputPorts,
  { progress, drain }: { readonly progress: Progress; readonly drain: AbortSignal },
): Promise<void> {
  // The small files first.
  for (const [index, { name, file = name, sha256 }] of textsOf(lock).entries()) {
    await compareFile({ file, sha256 }, paths.texts[index] ?? '', ports, drain);
  }
  if (lock.imatrix !== undefined && paths.imatrix !== undefined) {
    await compareFile(lock.imatrix, paths.imatrix, ports, drain);
  }
  for (const [locked, base, place] of [
    [lock.mtp, undefined, paths.mtp],
    [lock.source, lock.base, paths.source.source],
  ] as const) {
    if (locked === undefined || place === undefined) continue;
    const source = await ports.openSource(place, paths.source);
    try {
      const { merged } = source;
      await compareSource(locked, merged?.adapter ?? source, { progress, drain });
      if (base && merged) await compareSource(base, merged.base, { progress, drain });
    } finally {
      await source.close();
    }
  }
}

type Digested = Pick<PureLock['files'][number], 'file' | 'sha256'>;

async function compareFile(
  wanted: Digested,
  path: string,
  { openFile, kernels }: InputPorts,
  drain: AbortSignal,
): Promise<void> {
  const found = await openFile(path).catch((cause: unknown) => {
    if (!(cause instanceof FaultError)) throw cause;
    throw other(wanted.file, 'it is missing');
  });
  await found.close();
  const digest = (await kernels.sha256File(path, drain)).toHex();
  if (digest !== wanted.sha256) throw other(wanted.file, bothText(digest, wanted.sha256));
}

async function compareSource(
  { files }: PureLock['source'],
  source: Source,
  { progress, drain }: { readonly progress: Progress; readonly drain: AbortSignal },
): Promise<void> {
  const found = new Map((await source.list()).map(({ file, bytes }) => [file, bytes]));
  for (const { file, bytes } of files) {
    const have = found.get(file);
    if (have === undefined) throw other(file, 'SOURCE does not have it');
    if (have !== bytes) throw other(file, `${have} bytes, ${bytes} in the lockfile`);
  }
  const digests = await digestFiles(source, files, progress, drain);
  for (const { file, sha256 } of files) {
    const digest = digests.get(file) ?? '';
    if (digest !== sha256) throw other(file, bothText(digest, sha256));
  }
}

function bothText(found: string, wanted: string): string {
  return `SHA-256 ${found}, ${wanted} in the lockfile`;
}

function other(file: string, why: string): FaultError {
  return new FaultError(releaseFaults.otherInput, { file, why });
}
