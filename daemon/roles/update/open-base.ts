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
import { hex } from '../../core/ids/unit-id.ts';
import {
  CARD_BYTES_MAX,
  CARD_FILE,
  decodeCard,
  joinCard,
  splitCard,
} from '../../core/release/card/card-text.ts';
import { SUMS_FILE } from '../../core/release/checksums.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { GIT_ATTRIBUTES } from '../../core/release/large-files.ts';
import { pureFiles, readLock, releaseFiles } from '../../core/release/read-lock.ts';
import { folderName } from '../../core/release/rebuild.ts';
import { checkSignature, SIGNATURE_BYTES_MAX } from '../../core/release/signature.ts';
import { updateFaults } from '../../core/release/update/faults.ts';
import { encodeSums } from '../../core/release/write-sums.ts';
import type { PublishTarget } from '../../ports/index.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import { OwnFiles } from '../publish/own-files.ts';
import { encoded } from '../release/digested-folder.ts';
import { checkNewFolder, guardFolder, saveCopy } from '../release/guarded-folder.ts';
import {
  type HubRelease,
  openHubRelease,
  openRecordedTarget,
  readRepositoryRecord,
  writeRepositoryRecord,
} from '../release/hub-release.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { asFinding, readSome, readWhole } from '../release/release-documents.ts';
import type { ReleasePorts } from '../release/release-ports.ts';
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
  ports: ReleasePorts,
  signal: AbortSignal,
): Promise<Base> {
  const place = request.release.startsWith(HUB_PREFIX)
    ? await openRepository(request, ports, signal)
    : await openFolder(request, ports, signal);
  const { outDir, local, target, hub } = place;
  const own = local && (await readWhole(local, LOCK_FILE, LOCK_BYTES_MAX, []));
  const [here, there] = [own && hex(ports.sha256(own)), hub?.lockDigest];
  const record = await readRepositoryRecord(outDir, ports);
  const common = record?.repository === target?.repository ? record?.lock : undefined;
  const isBehind = there !== undefined && there !== here && (here === undefined || here === common);
  if (!isBehind && there !== undefined && there !== here && there !== common)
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

/**
 * Makes the folder hold the base, apart from its outputs.
 * @returns with the files that were edited on the hub, and that the folder has taken over
 */
export async function syncFolder(
  base: Base,
  ports: ReleasePorts,
  context: RunContext,
): Promise<{ readonly local: ReleaseFolder; readonly adopted: readonly string[] }> {
  const { outDir, target, hub, documents } = base;
  const folder = ports.openFolder(outDir);
  if (target !== undefined && documents.isOnHub) await download(base, target, ports, context);
  await folder.write(SIGNATURE_FILE, base.signature);
  if (target !== undefined && hub !== undefined && !base.isUnpublished)
    await writeRepositoryRecord(outDir, target, hub.lockDigest, ports);
  const isAdopted = hub !== undefined && (await adoptCard(base, hub, ports, context));
  return { local: await ports.openRelease(outDir), adopted: isAdopted ? [CARD_FILE] : [] };
}

async function download(
  { outDir, local, documents, lockFile, lockBytes }: Base,
  target: PublishTarget,
  ports: ReleasePorts,
  { report, progress }: RunContext,
): Promise<void> {
  const own = local && (await readWhole(local, LOCK_FILE, LOCK_BYTES_MAX, []));
  const record = await readRepositoryRecord(outDir, ports);
  if (own === undefined && record?.repository !== target.repository) {
    await checkNewFolder(outDir, [], ports);
    // The same command resumes a download that is interrupted.
    await writeRepositoryRecord(outDir, target, undefined, ports);
  }
  const folder = guardFolder(outDir, own && readLock(own), report, ports);
  const files = releaseFiles(lockFile).filter(({ output, file }) => !output && file !== ATTRIBUTES);
  progress.begin(
    'fetch',
    files.reduce((sum, { bytes }) => sum + bytes, 0),
  );
  for (const { file, bytes, sha256 } of files) {
    const content = await readSome(documents, file, bytes);
    if (hex(ports.sha256(content)) !== sha256 && file !== CARD_FILE)
      throw new FaultError(releaseFaults.wrongDigest, { file, why: `in ${target.repository}` });
    await folder.write(file, content);
    progress.add(bytes);
  }
  // A hub adds lines of its own to this file.
  await folder.write(ATTRIBUTES, encoded(GIT_ATTRIBUTES));
  await folder.write(SUMS_FILE, encoded(encodeSums(pureFiles(lockFile.lock))));
  const card = await readWhole(documents, CARD_FILE, CARD_BYTES_MAX, []);
  const replaced = await folder.read(CARD_FILE);
  if (card !== undefined && replaced !== undefined)
    await saveCopy(outDir, CARD_FILE, replaced, ports);
  if (card !== undefined) await folder.write(CARD_FILE, card);
  await folder.write(LOCK_FILE, lockBytes);
}

const ATTRIBUTES = '.gitattributes';

/** Takes over what the publisher has written on the hub. @returns whether there is any */
async function adoptCard(
  { outDir }: Base,
  { state, folder: published }: HubRelease,
  ports: ReleasePorts,
  { report }: RunContext,
): Promise<boolean> {
  const theirs = await readWhole(published, CARD_FILE, CARD_BYTES_MAX, []);
  if (theirs === undefined || (await (await OwnFiles.read(state, ports.sha256)).has(CARD_FILE)))
    return false;
  const folder = ports.openFolder(outDir);
  const ours = (await folder.read(CARD_FILE)) ?? theirs;
  const [edited, own] = [theirs, ours].map((bytes) => splitCard(decodeCard(CARD_FILE, bytes)));
  // Without the markers, the upload refuses the card and says why.
  if (edited?.section === undefined || own?.section === undefined) return false;
  const card = joinCard({ ...edited, section: own.section });
  if (card === joinCard(own)) return true;
  const copy = await saveCopy(outDir, CARD_FILE, ours, ports);
  await folder.write(CARD_FILE, encoded(card));
  const text = `${CARD_FILE} was edited on the hub, and keeps that text: the local card is in ${copy}`;
  report({ type: 'notice', text });
  return true;
}
