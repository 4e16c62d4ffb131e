/** Writes the files that differ between clusters, and the checksums and signature of everything. */

import type { Build } from '../../../proto/build.ts';
import type { PeerWork } from '../../../proto/events/events.ts';
import {
  LOCK_FILE,
  type LockFile,
  lockFile,
  type PureLock,
  SIGNATURE_FILE,
} from '../../../proto/formats/lockfile.ts';
import { type Comparison, GUESTS_FILE } from '../../../proto/reports/guests.ts';
import { canonicalJson } from '../../core/ids/canonical.ts';
import { peerIdOf } from '../../core/membership/peer-id.ts';
import type { Model } from '../../core/models/family.ts';
import { ATTESTATIONS_FILE } from '../../core/release/attestations.ts';
import { SUMS_FILE } from '../../core/release/checksums.ts';
import { CLAIM_FILE, REBUILT_FILE, signClaim, statementOf } from '../../core/release/claims.ts';
import { encodeComparisons, guestsSection } from '../../core/release/guests.ts';
import { encodeLock, machineLabel } from '../../core/release/lock.ts';
import { pureFiles } from '../../core/release/read-lock.ts';
import { reproducePageOf } from '../../core/release/reproduce-page.ts';
import { encodeSums } from '../../core/release/write-sums.ts';
import type { FolderFiles, Identity } from '../../ports/index.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { DigestedFolder, encoded } from './digested-folder.ts';

/** Holds the signature before the lockfile is replaced, so that an update can go on after a crash between the two. */
export const NEXT_SIGNATURE_FILE = '.quantd/next.sig';

interface RunFacts {
  /** The source on a hub that an update follows. */
  readonly source: string | undefined;
  readonly existing: LockFile | undefined;
  /** This machine's key. */
  readonly key: Identity;
  readonly model: Model;
  /** Whether the release contains the texts, and the names of texts and matrix. */
  readonly isNamed: boolean;
  readonly isEdited?: true;
  readonly seconds: number;
  readonly peers: readonly PeerWork[];
  readonly offloaded: readonly Comparison[];
  /** The texts of these files. */
  readonly rebuilt: string;
  readonly attestations: string;
}

/** A repeated command that has made nothing keeps the lockfile of the first, and so leaves nothing to publish. */
function findRepeated(lock: PureLock, { existing, peers }: RunFacts): LockFile | undefined {
  if (existing === undefined || peers.some(({ units }) => units > 0)) return undefined;
  return canonicalJson(existing.lock) === canonicalJson(lock) ? existing : undefined;
}

export async function writeLock(
  made: PureLock,
  facts: RunFacts,
  folder: FolderFiles,
  { build, kernels, offer }: Pick<RunPorts, 'kernels' | 'offer'> & { readonly build: Build },
): Promise<void> {
  const { key, model, isNamed, source, seconds, peers, offloaded, rebuilt, attestations } = facts;
  // The schema orders the keys, so that equal locks have equal bytes.
  const lock = lockFile.shape.lock.parse(made);
  await folder.write(SUMS_FILE, encoded(encodeSums(pureFiles(lock))));
  const { commit } = build;
  const own = {
    commit,
    source,
    isEdited: facts.isEdited,
    seconds,
    isa: kernels.info.isa,
    threads: offer.bytesPerSecond > 0 ? kernels.info.threads : 0,
    sourceBytes: [...lock.source.files, ...(lock.base?.files ?? [])].reduce(
      (sum, { bytes }) => sum + bytes,
      0,
    ),
    peers: peers.map(({ tasks, units, sourceBytes, resultBytes }, index) => ({
      name: machineLabel(index),
      tasks,
      units,
      sourceBytes,
      resultBytes,
    })),
    diskBytes: await folder.allocatedBytes(),
  };
  const run = { ...own, ...findRepeated(lock, facts)?.run, source };
  const ofRun = new DigestedFolder(folder, kernels);
  const { general } = model;
  const title = general.find(({ key }) => key === 'general.name')?.value.value;
  const names = { title: title?.toString(), isNamed };
  await ofRun.put(
    'REPRODUCE.md',
    reproducePageOf(lock, run, names) + guestsSection(offloaded, lock.rebuilt),
  );
  if (offloaded.length === 0) await folder.remove(GUESTS_FILE);
  else await ofRun.put(GUESTS_FILE, encodeComparisons(offloaded));
  await ofRun.put(ATTESTATIONS_FILE, attestations);
  await ofRun.put(CLAIM_FILE, signClaim(statementOf(lock, build), key));
  if (rebuilt === '') await folder.remove(REBUILT_FILE);
  else await ofRun.put(REBUILT_FILE, rebuilt);
  const bytes = encoded(encodeLock({ lock, run: { ...run, files: ofRun.files } }));
  const signature = {
    algorithm: 'ed25519',
    peer: peerIdOf(key.publicKey),
    publicKey: key.publicKey.toBase64(),
    signature: key.sign(bytes).toBase64(),
  };
  const signed = encoded(`${JSON.stringify(signature, undefined, 1)}\n`);
  await folder.write(NEXT_SIGNATURE_FILE, signed);
  // The lockfile marks the folder as complete, so only its signature comes later.
  await folder.write(LOCK_FILE, bytes);
  await folder.write(SIGNATURE_FILE, signed);
  await folder.remove(NEXT_SIGNATURE_FILE);
}
