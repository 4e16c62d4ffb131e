/**
 * Reads a release from its repository, and remembers the repository of a folder.
 *
 *   org/name ──▶ openHubRelease ──▶ a folder that downloads only what is read, and its lockfile
 *   output of a lockfile ──▶ findOnHub ──▶ whether the repository has its bytes, or at least its tensors
 */

import { FaultError } from '../../../proto/fault.ts';
import {
  LOCK_BYTES_MAX,
  LOCK_FILE,
  type LockedOutput,
  type LockFile,
} from '../../../proto/formats/lockfile.ts';
import {
  REPOSITORY_FILE,
  REPOSITORY_SCHEMA,
  type RepositoryRecord,
  repositoryRecord,
} from '../../../proto/formats/repository-record.ts';
import { HUB_PREFIX, parseHubName } from '../../../proto/hub-name.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { hasSameTensors } from '../../core/release/changes.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { parseStrictly, readLock } from '../../core/release/read-lock.ts';
import type { FolderFiles, PublishedState, PublishTarget } from '../../ports/index.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import { encoded } from './digested-folder.ts';
import { publishFaults } from './publish-faults.ts';
import { asFinding, readWhole } from './release-documents.ts';

export interface HubPorts {
  readonly openPublishTarget: (repository: string, access: HubAccess) => PublishTarget;
  readonly openRelease: (path: string) => Promise<ReleaseFolder>;
  readonly openFolder: (directory: string) => FolderFiles;
  readonly sha256: Sha256;
}

export interface HubRelease {
  readonly state: PublishedState;
  readonly folder: ReleaseFolder;
  /** Undefined if the repository has none that this version can read. */
  readonly lockFile: LockFile | undefined;
  readonly lockDigest: string | undefined;
  /** As in the folder's record. */
  readonly staged?: readonly string[] | undefined;
}

async function readHubRelease(
  { repository }: PublishTarget,
  state: PublishedState,
  sha256: Sha256,
): Promise<HubRelease> {
  const folder = folderOf(repository, state);
  const bytes = await readWhole(folder, LOCK_FILE, LOCK_BYTES_MAX, []);
  const lockFile = bytes && (await asFinding([], () => readLock(bytes)));
  return { state, folder, lockFile, lockDigest: bytes && sha256(bytes).toHex() };
}

/** Undefined if the repository does not exist, or this user may not see it. */
export async function openHubRelease(
  target: PublishTarget,
  sha256: Sha256,
  signal: AbortSignal,
): Promise<HubRelease | undefined> {
  const state = await target.list(signal);
  return state && (await readHubRelease(target, state, sha256));
}

/** @param place a path, or `hf:org/name` with an optional file and revision */
export async function openPlace(
  place: string,
  hub: HubAccess | undefined,
  ports: Pick<HubPorts, 'openPublishTarget' | 'openRelease'>,
  signal: AbortSignal,
): Promise<ReleaseFolder> {
  const name = place.startsWith(HUB_PREFIX) ? parseHubName(place) : undefined;
  if (name === undefined) return await ports.openRelease(place);
  const { repository, revision, file } = name;
  const state = await ports.openPublishTarget(repository, hub ?? {}).list(signal, revision);
  if (state === undefined) throw new FaultError(publishFaults.noRepository, { file: repository });
  return { ...folderOf(repository, state), named: file };
}

function folderOf(repository: string, state: PublishedState): ReleaseFolder {
  const entries = [...state.files]
    .filter(([file]) => !/^\.[^/]*\//.test(file))
    .map(([file, { bytes, sha256 }]) => ({ file, bytes, sha256 }))
    .sort((a, b) => (a.file < b.file ? -1 : 1));
  return {
    path: `${HUB_PREFIX}${repository}@${state.commit}`,
    isOnHub: true,
    list: async () => entries,
    open: async (file) => {
      if (!state.files.has(file)) throw new FaultError(releaseFaults.notOnHub, { file });
      return state.open(file);
    },
  };
}

/** `tensors`: the repository has them behind another header. `staged`: its storage has the file, but no commit. */
export function findOnHub(
  hub: HubRelease | undefined,
  output: LockedOutput,
): 'file' | 'staged' | 'tensors' | undefined {
  const listed = hub?.state.files.get(output.file)?.sha256;
  if (listed === output.sha256) return 'file';
  if (hub?.staged?.includes(output.sha256)) return 'staged';
  if (listed === undefined) return undefined;
  const earlier = hub?.lockFile?.lock.outputs.find(({ file }) => file === output.file);
  return earlier?.sha256 === listed && hasSameTensors(earlier, output) ? 'tensors' : undefined;
}

/** Undefined if the folder has never been published, or its record is damaged. */
export async function readRepositoryRecord(
  path: string,
  { openFolder }: Pick<HubPorts, 'openFolder'>,
): Promise<RepositoryRecord | undefined> {
  return await asFinding([], async () => {
    const bytes = await openFolder(path).read(REPOSITORY_FILE);
    const fail = (why: string) => new FaultError(releaseFaults.badLock, { why });
    return bytes && parseStrictly(bytes, repositoryRecord, fail);
  });
}

type Seen = Pick<RepositoryRecord, 'lock' | 'files' | 'staged'>;

/** What the folder last saw of this repository. */
export async function readSeen(
  path: string,
  { hubUrl, repository }: PublishTarget,
  ports: Pick<HubPorts, 'openFolder'>,
): Promise<Seen> {
  const record = await readRepositoryRecord(path, ports);
  return record?.repository === repository && record.hubUrl === hubUrl ? record : {};
}

export async function writeSeen(
  path: string,
  { hubUrl, repository }: PublishTarget,
  { lock, files, staged }: Seen,
  { openFolder }: Pick<HubPorts, 'openFolder'>,
): Promise<void> {
  const record = { schema: REPOSITORY_SCHEMA, hubUrl, repository, lock, files, staged };
  await openFolder(path).write(REPOSITORY_FILE, encoded(`${JSON.stringify(record)}\n`));
}

/**
 * The record never decides where the token goes, since a folder may come from anybody.
 * @throws FaultError otherHub
 */
export function openRecordedTarget(
  record: RepositoryRecord,
  hub: HubAccess | undefined,
  ports: Pick<HubPorts, 'openPublishTarget'>,
): PublishTarget {
  const target = ports.openPublishTarget(record.repository, hub ?? {});
  if (target.hubUrl === record.hubUrl) return target;
  const why = `it is on ${record.hubUrl}, but this command uses ${target.hubUrl}`;
  throw new FaultError(publishFaults.otherHub, { file: record.repository, why });
}
