/**
 * Chooses the files of a folder that are published, and checks them against the lockfile.
 *
 *   folder ──▶ the release's own files, the card's pictures, files named by --add ──▶ SentFile each
 *
 * Any other file stays here: it may be private, and no checksum names it.
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import {
  LOCK_BYTES_MAX,
  LOCK_FILE,
  type LockFile,
  SIGNATURE_FILE,
} from '../../../proto/formats/lockfile.ts';
import { PUBLISHED_FILE } from '../../../proto/formats/published-record.ts';
import { REMOTE_OUTPUTS_FILE } from '../../../proto/formats/remote-outputs-record.ts';
import type { PublishRequest } from '../../../proto/requests/publish-request.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import {
  CARD_BYTES_MAX,
  CARD_FILE,
  checkSection,
  decodeCard,
  withRepository,
} from '../../core/release/card/card-text.ts';
import { compareSums, readSums, SUMS_BYTES_MAX, SUMS_FILE } from '../../core/release/checksums.ts';
import { pureFiles, readLock, releaseFiles } from '../../core/release/read-lock.ts';
import type { Clock, FolderFiles, Network, SentFile } from '../../ports/index.ts';
import type { FolderEntry, ReleaseFile, ReleaseFolder } from '../../ports/release.ts';
import { findOnHub, type HubRelease } from '../release/hub-release.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { asFinding, readSome, readWhole } from '../release/release-documents.ts';
import { type RemoteFile, readRemoteOutputs } from '../release/remote-outputs.ts';
import { findHeader } from '../release/stored-headers.ts';
import type { Progress } from '../shared/progress.ts';
import { hashedFile, hubFile, memoryFile, readSmall, remoteFile } from './sent-files.ts';

export interface Gathered {
  readonly lock: LockFile | undefined;
  /** The card as it is uploaded; undefined if the folder has none. */
  readonly card: string | undefined;
  readonly files: readonly SentFile[];
  readonly remote: readonly RemoteFile[];
  /** The other files of the folder. */
  readonly leftOut: readonly string[];
}

export interface GatherContext {
  readonly network: Pick<Network, 'pull' | 'peers'> | undefined;
  readonly clock: Clock;
  /** `org/name`. */
  readonly repository: string;
  readonly sha256: Sha256;
  readonly openFolder: (directory: string) => FolderFiles;
  /** The paths of the pictures that a card shows from its own repository. */
  readonly findPictures: (card: string, repository: string) => Promise<readonly string[]>;
  /** Set if a command that has made the release publishes it. Unfinished files then belong to a later batch. */
  readonly isStep: boolean;
  /** The caller closes these files. */
  readonly opened: ReleaseFile[];
  readonly progress: Progress;
  readonly report: Report;
  readonly signal: AbortSignal;
}

// These describe this machine's cluster, or another repository.
const isInternal = (file: string): boolean =>
  file === REMOTE_OUTPUTS_FILE || file === PUBLISHED_FILE || file.startsWith('.quantd/');

/** @throws FaultError QD-63xx, or a fault of the lockfile or the card */
export async function gatherFiles(
  folder: ReleaseFolder,
  request: PublishRequest,
  context: GatherContext,
  listHub: () => Promise<HubRelease | undefined>,
): Promise<Gathered> {
  const entries = await folder.list();
  const here = new Set(entries.map(({ file }) => file));
  const added = request.add ?? [];
  const unfinished = [...here].find((file) => file.endsWith('.gguf.part'));
  if (unfinished !== undefined && !context.isStep)
    throw new FaultError(publishFaults.unfinished, { file: unfinished });
  const lockBytes = await readLockBytes(folder, here, added, context.report);
  const lock = lockBytes && readLock(lockBytes);
  const remote = await readRemoteOutputs(folder, context, lock);
  const expected = new Map(
    (lock ? releaseFiles(lock) : []).map((each) => [each.file, each.sha256]),
  );
  const documents = lock === undefined ? [] : [LOCK_FILE, SIGNATURE_FILE, SUMS_FILE];
  const own = [...expected.keys(), ...documents, CARD_FILE].filter((file) => here.has(file));
  refuseSpecial(entries, own);
  const card = here.has(CARD_FILE) ? await readCard(folder, lock, context) : undefined;
  const opened = await openAll(folder, { own, added, card: card?.text }, context);
  // The list for a prompt need not read the large files, since the upload will.
  const trusted = request.preview && !request.confirmed ? expected : new Map<string, string>();
  const local = await hashAll(opened, trusted, context);
  // After the hashing, which can take an hour: the commit names this state as its parent.
  const hub = await listHub();
  if (context.isStep && hub) await dropPulledPictures(opened, own, hub, context);
  const found = [...local.filter(({ file }) => opened.has(file)), ...remote.map(remoteFile)];
  const files = lock && hub ? await withHubFiles(found, lock, hub, folder, context) : found;
  if (lockBytes && lock) await checkDigests(files, lock, context.sha256(lockBytes).toHex());
  // The list of a folder does not look into the folders of its subfolders.
  const isSent = (entry: string): boolean =>
    opened.has(entry) || [...opened.keys()].some((file) => file.startsWith(`${entry}/`));
  const leftOut = [...here].filter((file) => !isSent(file) && !isInternal(file));
  const withCard = files.map((sent) => (sent.file === CARD_FILE && card?.filled) || sent);
  return { lock, card: card?.text, files: withCard, remote, leftOut };
}

/** A command that lists no files must not let a card that was edited on the hub pull one from this disk. */
async function dropPulledPictures(
  opened: Map<string, ReleaseFile>,
  own: readonly string[],
  { folder, state }: HubRelease,
  { findPictures, repository }: GatherContext,
): Promise<void> {
  const card = new TextDecoder().decode(await readWhole(folder, CARD_FILE, CARD_BYTES_MAX, []));
  for (const file of await findPictures(card, repository))
    if (!state.files.has(file) && !own.includes(file)) opened.delete(file);
}

/** Adds the outputs that are only in the repository, and marks the files that have an earlier version there. */
async function withHubFiles(
  found: readonly SentFile[],
  { lock }: LockFile,
  hub: HubRelease,
  { path }: ReleaseFolder,
  context: GatherContext,
): Promise<SentFile[]> {
  const files = new Map(found.map((sent) => [sent.file, sent]));
  for (const output of lock.outputs) {
    const sent = files.get(output.file) ?? (await openOnHub(output, hub, path, context));
    if (sent === undefined) continue;
    const isLocal = files.has(output.file) && sent.machine === undefined;
    const hasEarlierForm = isLocal && findOnHub(hub, output) === 'tensors';
    files.set(output.file, hasEarlierForm ? { ...sent, hasEarlierForm } : sent);
  }
  return [...files.values()];
}

async function openOnHub(
  output: LockFile['lock']['outputs'][number],
  hub: HubRelease,
  path: string,
  context: GatherContext,
): Promise<SentFile | undefined> {
  const there = findOnHub(hub, output);
  if (there === undefined) return undefined;
  if (there === 'staged') return hubFile(output, undefined, undefined);
  const header = there === 'tensors' ? await findHeader(path, output, context) : undefined;
  if (there === 'tensors' && header === undefined) return undefined;
  const earlier = await hub.folder.open(output.file);
  context.opened.push(earlier);
  return hubFile(output, earlier, header);
}

/** Undefined for a folder that is no release, of which only the card and the added files are published. */
async function readLockBytes(
  folder: ReleaseFolder,
  here: ReadonlySet<string>,
  added: readonly string[],
  report: Report,
): Promise<Uint8Array | undefined> {
  if (here.has(LOCK_FILE)) return await readSome(folder, LOCK_FILE, LOCK_BYTES_MAX);
  if (added.length === 0)
    throw new FaultError(publishFaults.empty, { why: `there is no ${LOCK_FILE}` });
  const text = `there is no ${LOCK_FILE}: nobody will be able to reproduce these files`;
  report({ type: 'notice', text });
  return undefined;
}

function refuseSpecial(entries: readonly FolderEntry[], files: readonly string[]): void {
  const special = entries.find(
    ({ file, refused }) => refused !== undefined && files.includes(file),
  );
  if (special === undefined) return;
  throw new FaultError(publishFaults.notRegular, { file: special.file, why: special.refused });
}

/** Fills in the repository's name, unless the card is signed as a whole. */
async function readCard(
  folder: ReleaseFolder,
  lock: LockFile | undefined,
  { repository, sha256 }: GatherContext,
): Promise<{ readonly text: string; readonly filled?: SentFile }> {
  const found = decodeCard(CARD_FILE, await readSome(folder, CARD_FILE, CARD_BYTES_MAX));
  if (lock?.lock.card === undefined) return { text: found };
  checkSection(found, lock.lock.card, sha256);
  const text = withRepository(found, repository);
  return { text, filled: memoryFile(CARD_FILE, new TextEncoder().encode(text), sha256) };
}

interface Wanted {
  readonly own: readonly string[];
  readonly added: readonly string[];
  readonly card: string | undefined;
}

async function openAll(
  folder: ReleaseFolder,
  { own, added, card = '' }: Wanted,
  context: GatherContext,
): Promise<Map<string, ReleaseFile>> {
  const files = new Map<string, ReleaseFile>();
  const open = async (file: string): Promise<void> => {
    if (files.has(file)) return;
    const opened = await folder.open(file);
    context.opened.push(opened);
    files.set(file, opened);
  };
  for (const file of own) await open(file);
  for (const file of added) {
    if (isInternal(file))
      throw new FaultError(publishFaults.badAddition, { file, why: 'it is a record of quantd' });
    await open(file).catch((error: unknown) => {
      if (!(error instanceof FaultError)) throw error;
      throw new FaultError(
        publishFaults.badAddition,
        { file, why: error.detail.why },
        { cause: error },
      );
    });
  }
  for (const file of await context.findPictures(card, context.repository)) {
    await asFinding([], () => open(file));
    const text = `the card shows ${file}, which is not a file in the folder`;
    if (!files.has(file)) context.report({ type: 'notice', text });
  }
  return files;
}

/** @param trusted digests of files that need not be read */
async function hashAll(
  opened: ReadonlyMap<string, ReleaseFile>,
  trusted: ReadonlyMap<string, string>,
  { progress, sha256, signal }: GatherContext,
): Promise<SentFile[]> {
  const total = [...opened.values()].reduce((sum, { bytes }) => sum + bytes, 0);
  progress.begin('digest', total);
  const hashing = { sha256, signal, onBytes: (bytes: number) => progress.add(bytes) };
  const files: SentFile[] = [];
  for (const [file, each] of opened) {
    const known = trusted.get(file);
    if (known === undefined) files.push(await hashedFile(file, each, hashing));
    else files.push({ file, bytes: each.bytes, sha256: known, read: each.read });
  }
  return files;
}

/** @param lockDigest of the bytes that `lock` was read from */
async function checkDigests(
  files: readonly SentFile[],
  lock: LockFile,
  lockDigest: string,
): Promise<void> {
  const byName = new Map(files.map((sent) => [sent.file, sent]));
  const find = (file: string): SentFile => {
    const found = byName.get(file);
    if (found !== undefined) return found;
    const hint = 'quantd update FOLDER makes the file again, or drops it with --remove TYPE';
    throw new FaultError(publishFaults.otherSums, { file, why: 'it is missing', hint });
  };
  if (find(LOCK_FILE).sha256 !== lockDigest)
    throw new FaultError(publishFaults.changed, { file: LOCK_FILE });
  // The signature is written last, so a release without it is unfinished.
  find(SIGNATURE_FILE);
  for (const { file, sha256: wanted } of releaseFiles(lock)) {
    const { sha256 } = find(file);
    const why = `${sha256}, expected ${wanted}`;
    if (sha256 !== wanted) throw new FaultError(publishFaults.otherSums, { file, why });
  }
  const sums = readSums(await readSmall(find(SUMS_FILE), SUMS_BYTES_MAX));
  const [difference] = compareSums(sums, pureFiles(lock.lock));
  if (difference !== undefined) throw new FaultError(publishFaults.otherSums, difference.detail);
}
