/**
 * Keeps a release from destroying other people's files in its folder.
 *
 *   a folder without a release ──▶ checkNewFolder ──▶ QD-6002 before any work
 *   a file that the lockfile does not know ──▶ guardFolder ──▶ saved in <Model>-GGUF.private/ before it is replaced
 *
 * The outputs have their journals instead (runs/check-outputs.ts).
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import { LOCK_FILE, type LockFile, SIGNATURE_FILE } from '../../../proto/formats/lockfile.ts';
import { REMOTE_OUTPUTS_FILE } from '../../../proto/formats/remote-outputs-record.ts';
import { ATTESTATIONS_FILE } from '../../core/release/attestations.ts';
import { CARD_FILE } from '../../core/release/card/card-text.ts';
import { SUMS_FILE } from '../../core/release/checksums.ts';
import { CLAIM_FILE } from '../../core/release/claims.ts';
import { pureFiles, releaseFiles } from '../../core/release/read-lock.ts';
import { encodeSums } from '../../core/release/write-sums.ts';
import type { FolderFiles } from '../../ports/index.ts';
import { readRecords } from '../runs/output-records.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { outputFaults } from '../shared/faults.ts';
import { encoded } from './digested-folder.ts';

type FolderPorts = Pick<RunPorts, 'openFolder' | 'sha256'>;

/** No lockfile has their digests. The card has its own way to keep its owner's text (release-card.ts). */
const UNDIGESTED = [LOCK_FILE, SIGNATURE_FILE, REMOTE_OUTPUTS_FILE, ATTESTATIONS_FILE, CARD_FILE];
const ALWAYS_WRITTEN = [...UNDIGESTED, SUMS_FILE, CLAIM_FILE, 'REPRODUCE.md', '.gitattributes'];
const SUFFIX_DIGITS = 8;

/** Every file that quantd has written for a release. */
export function listWrittenFiles(lockFile: LockFile | undefined): string[] {
  return [...(lockFile ? releaseFiles(lockFile) : []).map(({ file }) => file), ...ALWAYS_WRITTEN];
}

/**
 * For a folder that has no lockfile.
 * @param others the files that this release has, but not every one
 * @throws FaultError foreignFile
 */
export async function checkNewFolder(
  outDir: string,
  others: readonly string[],
  ports: RunPorts,
): Promise<void> {
  // An unfinished release has passed this check before it wrote anything.
  if ((await readRecords(outDir, ports)).size > 0) return;
  const names = await ports
    .openFolder(outDir)
    .list()
    .catch(() => undefined);
  const file = [...ALWAYS_WRITTEN, ...others].find((name) => names?.includes(name));
  if (file === undefined) return;
  const card = file === CARD_FILE ? 'move it and name it with --card, ' : '';
  const hint = `${card}choose another --out, or add --overwrite to replace the file`;
  throw new FaultError(outputFaults.foreignFile, { file, hint });
}

/** @param existing the release that the folder had before */
export function guardFolder(
  outDir: string,
  existing: LockFile | undefined,
  report: Report,
  ports: FolderPorts,
): FolderFiles {
  const folder = ports.openFolder(outDir);
  const digest = (bytes: Uint8Array): string => ports.sha256(bytes).toHex();
  const known = new Set(existing && releaseFiles(existing).map(({ sha256 }) => sha256));
  if (existing) known.add(digest(encoded(encodeSums(pureFiles(existing.lock)))));
  const readForeign = async (name: string): Promise<Uint8Array | undefined> => {
    if (UNDIGESTED.includes(name) || name.startsWith('.quantd/')) return undefined;
    const there = await folder.read(name);
    return there && known.has(digest(there)) ? undefined : there;
  };
  return {
    ...folder,
    write: async (name, bytes) => {
      const there = await readForeign(name);
      if (there !== undefined && digest(there) !== digest(bytes)) {
        const copy = await saveCopy(outDir, name, there, ports);
        report({ type: 'notice', text: `replaced ${name}: your version is now ${copy}` });
      }
      await folder.write(name, bytes);
    },
    remove: async (name) => {
      if ((await readForeign(name)) === undefined) await folder.remove(name);
    },
  };
}

/** Saves a file beside the folder of its release, without replacing an earlier copy. @returns the path of the copy */
export async function saveCopy(
  outDir: string,
  file: string,
  bytes: Uint8Array,
  { openFolder, sha256 }: FolderPorts,
): Promise<string> {
  const folder = openFolder(`${outDir}.private`);
  const own = file.replace(/^.*\//, '');
  const [there, digest] = [await folder.read(own), sha256(bytes).toHex()];
  const isTaken = there !== undefined && sha256(there).toHex() !== digest;
  const name = isTaken
    ? own.replace(/(?<=.)(\.\w+)?$/, `-${digest.slice(0, SUFFIX_DIGITS)}$1`)
    : own;
  await folder.write(name, bytes);
  return `${outDir}.private/${name}`;
}
