/**
 * Reads and compares the small files of a release, before any large one.
 *
 *   ReleaseFolder ──▶ lockfile, signature, SHA256SUMS ──▶ Documents: what every file should be
 */

import { FaultError } from '../../../proto/fault.ts';
import {
  LOCK_BYTES_MAX,
  LOCK_FILE,
  type LockFile,
  SIGNATURE_FILE,
} from '../../../proto/formats/lockfile.ts';
import type { GgufFile } from '../../core/gguf/reader.ts';
import { compareSums, readSums, SUMS_BYTES_MAX, SUMS_FILE } from '../../core/release/checksums.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { type Finding, faulty } from '../../core/release/findings.ts';
import { pureFiles, readLock } from '../../core/release/read-lock.ts';
import { checkSignature, SIGNATURE_BYTES_MAX, type Verify } from '../../core/release/signature.ts';
import type { ReleaseFile, ReleaseFolder } from '../../ports/release.ts';
import { readGguf } from '../inputs/inspect.ts';
import { readBytes } from '../inputs/read-file.ts';

export interface Documents {
  readonly lock?: LockFile;
  /** The peer id of the signer, if the signature is right. */
  readonly signer?: string;
  /** The SHA-256 of each file. */
  readonly sums?: ReadonlyMap<string, string>;
  readonly findings: readonly Finding[];
}

/**
 * Reads the documents and reports wrong ones. Whether a missing one is a problem is for the
 * caller to decide, except for the files that belong to a lockfile.
 */
export async function readDocuments(
  folder: ReleaseFolder,
  { verify, signer }: { readonly verify: Verify; readonly signer: string | undefined },
): Promise<Documents> {
  const findings: Finding[] = [];
  const lockBytes = await readWhole(folder, LOCK_FILE, LOCK_BYTES_MAX, findings);
  const sumsBytes = await readWhole(folder, SUMS_FILE, SUMS_BYTES_MAX, findings);
  const sums = sumsBytes && (await asFinding(findings, () => readSums(sumsBytes)));
  if (lockBytes === undefined) return { findings, sums };
  const signature = await readWhole(folder, SIGNATURE_FILE, SIGNATURE_BYTES_MAX, findings);
  const checked = checkSignature(lockBytes, signature, verify, signer);
  findings.push(...checked.findings);
  const lock = await asFinding(findings, () => readLock(lockBytes));
  if (lock !== undefined && sumsBytes === undefined) {
    findings.push(faulty(releaseFaults.otherSums, { file: SUMS_FILE, why: 'it is missing' }));
  }
  if (lock !== undefined && sums !== undefined) {
    findings.push(...compareSums(sums, pureFiles(lock.lock)));
  }
  return { findings, lock, signer: checked.signer, sums };
}

/** A small file; undefined if it is missing, which is not a finding, or unreadable. */
export async function readWhole(
  folder: ReleaseFolder,
  file: string,
  bytesMax: number,
  findings: Finding[],
): Promise<Uint8Array | undefined> {
  const isThere = (await folder.list()).some((entry) => entry.file === file);
  return isThere ? await asFinding(findings, () => readSome(folder, file, bytesMax)) : undefined;
}

/** Reads one byte more than the limit, which shows that a file is too large. */
export async function readSome(
  folder: ReleaseFolder,
  file: string,
  bytesMax: number,
): Promise<Uint8Array> {
  return await withFile(folder, file, (opened) => readBytes(opened, 0, bytesMax + 1));
}

/** Undefined if the file is missing, or not a GGUF. */
export function readHeader(folder: ReleaseFolder, file: string): Promise<GgufFile | undefined> {
  return asFinding([], () => withFile(folder, file, (opened) => readGguf(opened, file)));
}

/** Opens a file of the folder while `use` runs. */
export async function withFile<Result>(
  folder: ReleaseFolder,
  file: string,
  use: (opened: ReleaseFile) => Promise<Result>,
): Promise<Result> {
  const opened = await folder.open(file);
  return await use(opened).finally(() => opened.close());
}

/** The result of the work; undefined if it ends with a fault, which becomes a finding. */
export async function asFinding<Result>(
  findings: Finding[],
  work: () => Result | Promise<Result>,
): Promise<Result | undefined> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof FaultError)) throw error;
    findings.push(faulty(error.kind, error.detail));
    return undefined;
  }
}
