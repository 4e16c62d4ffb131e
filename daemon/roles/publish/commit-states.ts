/**
 * Reads the three states from which core/release/plan-commit.ts plans, and turns its conflicts into faults.
 *
 * A command that makes the release plans before its work, and every command plans before its commit.
 */

import { FaultError } from '../../../proto/fault.ts';
import { LOCK_BYTES_MAX, LOCK_FILE, SIGNATURE_FILE } from '../../../proto/formats/lockfile.ts';
import { PUBLISHED_FILE, publishedRecord } from '../../../proto/formats/published-record.ts';
import { hintOf } from '../../../proto/remedy.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { CARD_FILE, sectionDigest, splitCard } from '../../core/release/card/card-text.ts';
import { SUMS_FILE } from '../../core/release/checksums.ts';
import type {
  Conflict,
  OnHub,
  Seen,
  States,
  UsedSource,
  Wanted,
} from '../../core/release/plan-commit.ts';
import { parseStrictly, releaseFiles } from '../../core/release/read-lock.ts';
import { updateFaults } from '../../core/release/update/faults.ts';
import type { PublishTarget } from '../../ports/index.ts';
import { type HubPorts, type HubRelease, readSeen } from '../release/hub-release.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { asFinding } from '../release/release-documents.ts';
import type { Origin } from '../shared/source-origin.ts';

const SOURCE_ROLES = ['source', 'base', 'mtp'] as const;

export interface Place {
  readonly outDir: string;
  readonly target: PublishTarget;
  /** Undefined if the repository does not exist. */
  readonly hub: HubRelease | undefined;
  /** By default the folder's record. */
  readonly seen?: Seen | undefined;
}

type Asked = Omit<Wanted, 'sources'> & {
  /** Undefined if the files are no release. */
  readonly origins: Partial<Record<UsedSource['role'], Origin | undefined>> | undefined;
};

export async function readStates(
  { outDir, target, hub, seen }: Place,
  { origins, ...wanted }: Asked,
  ports: HubPorts,
  signal: AbortSignal,
): Promise<States> {
  const mayMatter = hub?.state.isPrivate !== true && !wanted.public && !wanted.private;
  const sources: UsedSource[] = [];
  for (const role of SOURCE_ROLES) {
    if (origins?.[role] === undefined) continue;
    const { repository, commit } = origins[role];
    const isOnHub = mayMatter && repository !== undefined && commit !== undefined;
    const isPublic = isOnHub && (await target.isPublic(repository, commit, signal));
    sources.push({ role, repository, isPublic });
  }
  return {
    seen: seen ?? (await readSeen(outDir, target, ports)),
    hub: hub && (await readOnHub(hub, [...wanted.files.keys()], ports.sha256)),
    wanted: { ...wanted, sources },
  };
}

/** The hub lists a SHA-256 only for large files, so the small ones that matter are downloaded. */
export async function readOnHub(
  { state, lockFile: release }: HubRelease,
  wanted: readonly string[],
  sha256: Sha256,
): Promise<OnHub> {
  const files = new Map([...state.files].map(([file, listed]) => [file, listed.sha256]));
  const download = async (file: string): Promise<Uint8Array | undefined> => {
    if ((state.files.get(file)?.bytes ?? Infinity) > LOCK_BYTES_MAX) return undefined;
    const bytes = await state.read(file);
    files.set(file, sha256(bytes).toHex());
    return bytes;
  };
  const [record, card] = [await download(PUBLISHED_FILE), await download(CARD_FILE)];
  const fail = (why: string) => new FaultError(publishFaults.foreignFiles, { why });
  // A record that cannot be read vouches for no file, not even for itself.
  const parsed =
    record && (await asFinding([], () => parseStrictly(record, publishedRecord, fail)));
  // A release that was uploaded without a record consists of what its lockfile names.
  const derived = record === undefined ? release : undefined;
  const listed = parsed?.files ?? (derived ? releaseFiles(derived) : []);
  const { section } = splitCard(new TextDecoder().decode(card));
  const hasCard = section !== undefined && sectionDigest(section, sha256) === derived?.lock.card;
  const implied = [
    ...(parsed ? [PUBLISHED_FILE] : []),
    ...(derived ? [LOCK_FILE, SIGNATURE_FILE, SUMS_FILE] : []),
    ...(hasCard ? [CARD_FILE] : []),
  ];
  const recorded = new Map(listed.map(({ file, sha256: digest }) => [file, digest]));
  const unknown = [...new Set([...wanted, ...implied, ...recorded.keys(), LOCK_FILE])];
  await Promise.all(unknown.filter((file) => files.get(file) === undefined).map(download));
  for (const file of implied) recorded.set(file, files.get(file) ?? '');
  return { isPrivate: state.isPrivate, files, recorded, release };
}

/** @param isPrivate what the hub says of the repository */
export function faultOfConflict(
  conflict: Conflict,
  file: string,
  isPrivate: boolean | undefined,
): FaultError {
  if (conflict.kind === 'private source')
    return new FaultError(publishFaults.privateSource, { file });
  if (conflict.kind === 'files')
    return new FaultError(publishFaults.foreignFiles, { file, why: conflict.files.join(', ') });
  if (conflict.kind === 'release') {
    const hint = hintOf(updateFaults.published).replace('ORG/NAME', file);
    return new FaultError(updateFaults.published, { file, hint });
  }
  if (isPrivate === true) {
    const hint = 'make it public in its settings on the hub, or leave out --public';
    return new FaultError(publishFaults.otherVisibility, { file, why: 'it is private', hint });
  }
  const why = isPrivate === false ? 'it is public' : 'the hub does not say that it is private';
  const hint = 'make it private in its settings on the hub, or choose another --repo';
  return new FaultError(publishFaults.otherVisibility, { file, why, hint });
}
