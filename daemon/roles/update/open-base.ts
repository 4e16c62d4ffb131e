/**
 * Finds the release that an update builds on: the folder's, or the repository's if that is newer.
 *
 *   a folder or org/name ──▶ openBase ──▶ its signed lockfile ──▶ syncFolder: downloads everything but the outputs
 */

import { FaultError } from '../../../proto/fault.ts';
import {
  LOCK_BYTES_MAX,
  LOCK_FILE,
  type LockFile,
  SIGNATURE_FILE,
} from '../../../proto/formats/lockfile.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import type { UpdateRequest } from '../../../proto/requests/requests.ts';
import {
  CARD_BYTES_MAX,
  CARD_FILE,
  type CardParts,
  decodeCard,
  joinCard,
  sectionDigest,
  splitCard,
  withRepository,
} from '../../core/release/card/card-text.ts';
import { hasSameTensors } from '../../core/release/changes.ts';
import { SUMS_FILE } from '../../core/release/checksums.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { ATTRIBUTES_FILE, GIT_ATTRIBUTES } from '../../core/release/large-files.ts';
import { isOwnFile, listSeenFiles } from '../../core/release/plan-commit.ts';
import { pureFiles, readLock, releaseFiles } from '../../core/release/read-lock.ts';
import { folderName } from '../../core/release/rebuild.ts';
import { checkSignature, SIGNATURE_BYTES_MAX } from '../../core/release/signature.ts';
import { updateFaults } from '../../core/release/update/faults.ts';
import { encodeSums } from '../../core/release/write-sums.ts';
import type { PublishTarget } from '../../ports/index.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import { readOnHub } from '../publish/commit-states.ts';
import { readLockedHeader } from '../release/carry/earlier-release.ts';
import { encoded } from '../release/digested-folder.ts';
import { checkNewFolder, guardFolder, saveCopy } from '../release/guarded-folder.ts';
import {
  type HubRelease,
  openHubRelease,
  openRecordedTarget,
  readRepositoryRecord,
  readSeen,
  writeSeen,
} from '../release/hub-release.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { asFinding, readSome, readWhole } from '../release/release-documents.ts';
import type { ReleasePorts } from '../release/release-ports.ts';
import { storeHeader } from '../release/stored-headers.ts';
import { NEXT_SIGNATURE_FILE } from '../release/write-lock.ts';
import type { RunContext } from '../runs/run-ports.ts';

export interface Base {
  readonly outDir: string;
  readonly local: ReleaseFolder | undefined;
  readonly target: PublishTarget | undefined;
  readonly hub: HubRelease | undefined;
  /** Whichever of the two has the newer lockfile. */
  readonly documents: ReleaseFolder;
  readonly lockFile: LockFile;
  readonly lockBytes: Uint8Array;
  readonly signature: Uint8Array;
  readonly signer: string;
  readonly isUnpublished: boolean;
}

type Place = Pick<Base, 'outDir' | 'local' | 'target' | 'hub'>;
type Named = Pick<UpdateRequest, 'release' | 'out' | 'hub' | 'publish'>;

/** Writes nothing. @throws FaultError diverged, noRepository, noLock, or a fault of the signature */
export async function openBase(
  request: Named,
  isLaterBatch: boolean,
  ports: ReleasePorts,
  signal: AbortSignal,
): Promise<Base> {
  const place = request.release.startsWith(HUB_PREFIX)
    ? await openRepository(request, ports, signal)
    : await openFolder(request, ports, signal);
  const { outDir, local, target } = place;
  const seen = target ? await readSeen(outDir, target, ports) : {};
  const hub = place.hub && { ...place.hub, staged: seen.staged };
  const own = local && (await readWhole(local, LOCK_FILE, LOCK_BYTES_MAX, []));
  const [here, there] = [own && ports.sha256(own).toHex(), hub?.lockDigest];
  // Batches that were interrupted before their commit start again, since their lockfile lacks the later types.
  const isReplaceable = here === undefined || here === seen.lock || (seen.staged && !isLaterBatch);
  const isBehind = there !== undefined && there !== here && Boolean(isReplaceable);
  if (!isBehind && there !== undefined && there !== here && there !== seen.lock)
    throw new FaultError(updateFaults.diverged, { file: outDir, why: target?.repository });
  const documents = isBehind ? hub?.folder : local;
  const lockBytes = documents && (await readWhole(documents, LOCK_FILE, LOCK_BYTES_MAX, []));
  if (documents === undefined || lockBytes === undefined)
    throw new FaultError(releaseFaults.noLock, { file: request.release });
  const signed = await readSignature(documents, lockBytes, ports);
  const isUnpublished = target !== undefined && !isBehind && here !== there;
  return {
    ...place,
    ...signed,
    hub,
    documents,
    lockFile: readLock(lockBytes),
    lockBytes,
    isUnpublished,
  };
}

async function openRepository(
  request: Named,
  ports: ReleasePorts,
  signal: AbortSignal,
): Promise<Place> {
  const target = ports.openPublishTarget(request.release, request.hub ?? {});
  const { repository: file } = target;
  const hub = await openHubRelease(target, ports.sha256, signal);
  if (hub === undefined) throw new FaultError(publishFaults.noRepository, { file });
  const bytes = await readWhole(hub.folder, LOCK_FILE, LOCK_BYTES_MAX, []);
  if (bytes === undefined) throw new FaultError(releaseFaults.noLock, { file });
  // Reading it again says what is wrong with it.
  const outDir = `${request.out}/${folderName((hub.lockFile ?? readLock(bytes)).lock)}`;
  return { outDir, local: await asFinding([], () => ports.openRelease(outDir)), target, hub };
}

async function openFolder(
  request: Named,
  ports: ReleasePorts,
  signal: AbortSignal,
): Promise<Place> {
  const local = await ports.openRelease(request.release);
  const record = await readRepositoryRecord(local.path, ports);
  const named = request.publish?.repository;
  const target =
    named === undefined
      ? record && openRecordedTarget(record, request.hub, ports)
      : ports.openPublishTarget(named, request.hub ?? {});
  const hub = target && (await openHubRelease(target, ports.sha256, signal));
  return { outDir: local.path, local, target, hub };
}

/** A crash may have come between the lockfile and its signature, which was then stored beforehand. */
async function readSignature(
  folder: ReleaseFolder,
  lockBytes: Uint8Array,
  { verify, openFolder }: ReleasePorts,
): Promise<Pick<Base, 'signature' | 'signer'>> {
  const stated = await readWhole(folder, SIGNATURE_FILE, SIGNATURE_BYTES_MAX, []);
  const next = folder.isOnHub ? undefined : await openFolder(folder.path).read(NEXT_SIGNATURE_FILE);
  for (const signature of [stated, next]) {
    const { signer } = checkSignature(lockBytes, signature, verify);
    if (signature !== undefined && signer !== undefined) return { signature, signer };
  }
  const [finding] = checkSignature(lockBytes, stated, verify).findings;
  throw new FaultError(finding?.kind ?? releaseFaults.badLock, finding?.detail);
}

/** Makes the folder hold the base, apart from its outputs. */
export async function syncFolder(
  base: Base,
  ports: ReleasePorts,
  context: RunContext,
): Promise<ReleaseFolder> {
  const { outDir, target, hub, documents } = base;
  if (target !== undefined && documents.isOnHub) await download(base, target, ports, context);
  await ports.openFolder(outDir).write(SIGNATURE_FILE, base.signature);
  if (target === undefined || hub === undefined) return await ports.openRelease(outDir);
  const seen = await readSeen(outDir, target, ports);
  const onHub = await readOnHub(hub, [], ports.sha256);
  const files = { ...listSeenFiles(seen, onHub) };
  if (documents.isOnHub || !isOwnFile(CARD_FILE, seen, onHub)) {
    const isAdopted = await adoptCard(base, hub, ports, context);
    if (isAdopted) files[CARD_FILE] = onHub.files.get(CARD_FILE) ?? '';
  }
  const next = base.isUnpublished ? seen : { lock: hub.lockDigest };
  await writeSeen(outDir, target, { ...next, files }, ports);
  return await ports.openRelease(outDir);
}

async function download(
  base: Base,
  target: PublishTarget,
  ports: ReleasePorts,
  { report, progress }: RunContext,
): Promise<void> {
  const { outDir, local, documents, lockFile, lockBytes } = base;
  const own = local && (await readWhole(local, LOCK_FILE, LOCK_BYTES_MAX, []));
  const record = await readRepositoryRecord(outDir, ports);
  if (own === undefined && record?.repository !== target.repository) {
    await checkNewFolder(outDir, [], ports);
    // The same command resumes a download that is interrupted.
    await writeSeen(outDir, target, { files: {} }, ports);
  }
  const before = own && readLock(own);
  if (before !== undefined) await storeMissedHeaders(base, before, ports);
  const folder = guardFolder(outDir, before, report, ports);
  const files = releaseFiles(lockFile).filter(
    ({ output, file }) => !output && file !== ATTRIBUTES_FILE,
  );
  progress.begin(
    'fetch',
    files.reduce((sum, { bytes }) => sum + bytes, 0),
  );
  for (const { file, bytes, sha256 } of files) {
    const content = await readSome(documents, file, bytes);
    if (ports.sha256(content).toHex() !== sha256 && file !== CARD_FILE)
      throw new FaultError(releaseFaults.wrongDigest, { file, why: `in ${target.repository}` });
    await folder.write(file, content);
    progress.add(bytes);
  }
  // A hub adds lines of its own to this file.
  await folder.write(ATTRIBUTES_FILE, encoded(GIT_ATTRIBUTES));
  await folder.write(SUMS_FILE, encoded(encodeSums(pureFiles(lockFile.lock))));
  await folder.write(LOCK_FILE, lockBytes);
}

/** A local file gets the header that another folder has published, unless the user has changed its own. */
async function storeMissedHeaders(
  { outDir, local, hub, lockFile }: Base,
  before: LockFile,
  ports: ReleasePorts,
): Promise<void> {
  for (const output of lockFile.lock.outputs) {
    const old = before.lock.outputs.find(({ file }) => file === output.file);
    if (old === undefined || old.header === output.header || !hasSameTensors(old, output)) continue;
    const here = { lockFile, outDir, local, hub: undefined };
    if ((await asFinding([], () => readLockedHeader(old, here, ports))) === undefined) continue;
    await storeHeader(
      outDir,
      (await readLockedHeader(output, { ...here, hub }, ports)).bytes,
      ports,
    );
  }
}

/** Takes over the hub's card, and saves whatever text that displaces. @returns false if the card lacks its markers */
async function adoptCard(
  { outDir, documents, lockFile, target }: Base,
  hub: HubRelease,
  ports: ReleasePorts,
  { report }: RunContext,
): Promise<boolean> {
  const theirs = await readWhole(hub.folder, CARD_FILE, CARD_BYTES_MAX, []);
  if (theirs === undefined) return false;
  const folder = ports.openFolder(outDir);
  const ours = await folder.read(CARD_FILE);
  const [edited, own] = [theirs, ours ?? theirs].map((bytes) =>
    splitCard(decodeCard(CARD_FILE, bytes)),
  );
  const save = async (bytes: Uint8Array, text: string): Promise<void> =>
    report({ type: 'notice', text: `${text} ${await saveCopy(outDir, CARD_FILE, bytes, ports)}` });
  // Versions before 0.3.0 signed the whole card.
  const signed = hub.lockFile?.lock.card;
  if (
    edited === undefined ||
    own === undefined ||
    (edited.section === undefined && signed !== undefined)
  )
    return false;
  if (edited.section !== undefined && sectionDigest(edited.section, ports.sha256) !== signed)
    await save(
      theirs,
      `quantd's part of ${CARD_FILE} was edited on the hub, and cannot keep that: the card is now in`,
    );
  const { repository = '' } = target ?? {};
  const wordsOf = (parts: CardParts): string =>
    withRepository(joinCard({ ...parts, section: '' }), repository);
  if (ours !== undefined && wordsOf(edited) !== wordsOf(own))
    await save(
      ours,
      `${CARD_FILE} was edited on the hub, and keeps that text: the local card is in`,
    );
  const isNewer = documents.isOnHub || lockFile.lock.card === undefined;
  await folder.write(
    CARD_FILE,
    isNewer ? theirs : encoded(joinCard({ ...edited, section: own.section })),
  );
  return true;
}
