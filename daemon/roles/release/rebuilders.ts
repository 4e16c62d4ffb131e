/**
 * Counts the keys that signed a release after reproducing it.
 *
 *   files from others ──▶ readGiven, before the run ──▶ their lines
 *   rebuilt.ndjson of the folder + these lines ──▶ gatherClaims ──▶ the lines that confirm a file
 *   ReleaseFolder ──▶ countRebuilders ──▶ keys, findings
 */

import { decodeLeniently } from '../../../proto/encoding/decode-text.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { LockedOutput, LockFile } from '../../../proto/formats/lockfile.ts';
import type { ReleaseRequest } from '../../../proto/requests/requests.ts';
import { claimFaults } from '../../core/release/claim-faults.ts';
import {
  openClaim,
  REBUILT_BYTES_MAX,
  REBUILT_FILE,
  readClaim,
} from '../../core/release/claims.ts';
import type { Finding } from '../../core/release/findings.ts';
import type { Verify } from '../../core/release/signature.ts';
import type { FolderFiles } from '../../ports/index.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import { type OpenFile, readGivenFile } from '../inputs/read-given-file.ts';
import { asFinding, readWhole } from './release-documents.ts';

interface Gathered {
  /** The new text of rebuilt.ndjson. */
  readonly text: string;
  readonly keys: number;
  /** Each output has the number of keys that have confirmed it. */
  readonly outputs: readonly LockedOutput[];
  /** Whether a line of this machine's own was left out. */
  readonly hasOwn: boolean;
  /** Lines in the folder that are about other outputs. */
  readonly outdated: number;
  /** What is wrong with the first line from others that is about other outputs. */
  readonly refused: FaultError | undefined;
}

interface GivenLine {
  readonly line: string;
  /** Its file and number. */
  readonly place: string;
}

/**
 * The lines from others. Whether they are about the release shows only when its outputs are made.
 * @throws FaultError fileMissing, fileTooLarge, badClaim
 */
export async function readGiven(
  { addRebuilt = [] }: Pick<ReleaseRequest, 'addRebuilt'>,
  { verify, openFile }: { verify: Verify; openFile: OpenFile },
): Promise<readonly GivenLine[]> {
  const lines: GivenLine[] = [];
  for (const { path, given } of addRebuilt) {
    const file = { path, given, bytesMax: REBUILT_BYTES_MAX, faults: claimFaults };
    for (const [number, line] of linesOf(await readGivenFile(file, openFile))) {
      const place = `${given}, line ${number}`;
      openClaim(line, verify, place);
      lines.push({ line, place });
    }
  }
  return lines;
}

/** @param own this machine's key, whose claim adds nothing to the release itself */
export async function gatherClaims(
  given: readonly GivenLine[],
  outputs: readonly LockedOutput[],
  folder: Pick<FolderFiles, 'read'>,
  { verify, own }: { verify: Verify; own: string },
): Promise<Gathered> {
  const claims = new Map<string, ReturnType<typeof readClaim>>();
  const wrong: Finding[] = [];
  for (const [, line] of linesOf(await folder.read(REBUILT_FILE))) {
    const claim = await asFinding(wrong, () => readClaim(line, outputs, verify, REBUILT_FILE));
    if (claim !== undefined) claims.set(line, claim);
  }
  let refused: FaultError | undefined;
  for (const { line, place } of given) {
    try {
      claims.set(line, readClaim(line, outputs, verify, place));
    } catch (error) {
      if (!(error instanceof FaultError)) throw error;
      refused ??= error;
    }
  }
  const others = [...claims].filter(([, { signer }]) => signer !== own);
  const countKeys = (file?: string): number => {
    const confirming = others.filter(([, { files }]) => file === undefined || files.includes(file));
    return new Set(confirming.map(([, { signer }]) => signer)).size;
  };
  return {
    text: others.map(([line]) => `${line}\n`).join(''),
    keys: countKeys(),
    outputs: outputs.map((output) => ({ ...output, rebuilt: countKeys(output.file) || undefined })),
    hasOwn: others.length < claims.size,
    outdated: wrong.length,
    refused,
  };
}

/** Counts keys other than the signer's. */
export async function countRebuilders(
  folder: ReleaseFolder,
  { lock }: LockFile,
  { verify, signer }: { readonly verify: Verify; readonly signer: string | undefined },
): Promise<{ readonly keys: number; readonly findings: readonly Finding[] }> {
  const findings: Finding[] = [];
  const keys = new Set<string>();
  const bytes = await readWhole(folder, REBUILT_FILE, REBUILT_BYTES_MAX, findings);
  for (const [number, line] of linesOf(bytes)) {
    const place = `${REBUILT_FILE}, line ${number}`;
    const claim = await asFinding(findings, () => readClaim(line, lock.outputs, verify, place));
    if (claim !== undefined) keys.add(claim.signer);
  }
  if (signer !== undefined) keys.delete(signer);
  return { keys: keys.size, findings };
}

/** Lines with their numbers, without empty ones. */
function linesOf(bytes: Uint8Array | undefined): [number, string][] {
  const lines = decodeLeniently(bytes ?? new Uint8Array()).split(/\r?\n/);
  return lines.flatMap((line, index) => (line.trim() === '' ? [] : [[index + 1, line.trim()]]));
}
