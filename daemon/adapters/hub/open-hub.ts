/**
 * Opens a repository on a hub as a source.
 *
 *   `hf:org/name@revision` + access ──▶ openHub ──▶ Source   (read next: hub-source.ts)
 */

import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { Notify } from '../../../proto/events/notices.ts';
import { FaultError, isOneOf } from '../../../proto/fault.ts';
import {
  HUB_PREFIX,
  type HubSourceName,
  parseHubSource,
  splitTag,
} from '../../../proto/hub-name.ts';
import { PUBLIC_HUB_URL, restrictLogin } from '../../../proto/requests/hub-access.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { readLogin } from '../../../proto/system/hub-login.ts';
import type { Bandwidth } from '../../ports/bandwidth.ts';
import type { Source } from '../../ports/index.ts';
import { isFolderInUse } from '../disk/folders-in-use.ts';
import { openConnection } from './connection/open-connection.ts';
import {
  findDownloads,
  renameEarlierStore,
  reuseFiles,
  storeName,
  writeListings,
} from './earlier-downloads.ts';
import { HubCache } from './hub-cache.ts';
import { hubFaults } from './hub-faults.ts';
import type { Allowance, HubRepository } from './hub-repository.ts';
import { type HubHashOptions, openHubSource } from './hub-source.ts';
import { HubStore } from './hub-store.ts';
import { HubTransport, parseHubUrl } from './hub-transport.ts';
import { openLocalCopy, withLocalCopyHint } from './local-copies.ts';
import { openHubRepository } from './open-repository.ts';
import { cachedSourceBytes, trimSourceCache } from './source-cache.ts';
import { taggedFile } from './tagged-file.ts';

export type { Allowance };

const LOOK_POLL_MS = 100;
/** After these a local copy is used. */
const OUTAGES = [hubFaults.unreachable, hubFaults.busy];
/** After these it is only named: the user should decide whether the hub's refusal matters. */
const REFUSALS = [
  hubFaults.forbidden,
  hubFaults.tokenWanted,
  hubFaults.tokenRefused,
  hubFaults.licenceNotAccepted,
  hubFaults.repositoryMissing,
  hubFaults.disabled,
  hubFaults.allowanceUsed,
];
/** Folders that a dry run has open. It ends soon, so a run waits for it. */
const lookedAt = new Set<string>();

interface OpenHubOptions extends HubHashOptions {
  /** The directory for downloaded files: `<directory>/<org>--<name>/<commit>`. */
  readonly directory: string;
  readonly access: HubAccess;
  /** Whether downloaded files stay for the next run. */
  readonly keep: boolean;
  /** Whether only headers and small files will be read. */
  readonly dryRun?: boolean;
  /** With `dryRun`: the source may stay open for hours, so it must not block other runs. */
  readonly isLongLived?: boolean;
  /** Tells the user of a run that it is waiting for the hub. */
  readonly notify?: Notify;
  readonly bandwidth?: Bandwidth;
  readonly allowance?: Allowance | undefined;
  /** Aborts the requests. */
  readonly signal?: AbortSignal;
}

/** Whether SOURCE names a repository. Paths in requests are absolute, so none starts like this. */
export function isHubSource(source: string): boolean {
  return source.startsWith(HUB_PREFIX);
}

/** @throws FaultError QD-25xx */
export async function openHub(source: string, options: OpenHubOptions): Promise<Source> {
  const { name: untagged, tag } = splitTag(source);
  const name = nameOf(untagged);
  const { access } = options;
  const cache =
    access.cache === undefined ? undefined : new HubCache(access.cache, name.repository);
  const parent = join(options.directory, name.repository.replace('/', '--'));
  const { repository, isLocal } = await findRepository(name, cache, parent, options);
  repository.limit(options.allowance);
  const file = tag === undefined ? name.file : taggedFile([...repository.files.keys()], tag);
  const shared = join(parent, storeName(repository));
  const { dryRun = false, isLongLived = false, signal } = options;
  while (!dryRun && lookedAt.has(shared)) await setTimeout(LOOK_POLL_MS, undefined, { signal });
  // Whoever only looks does not wait for a run, but takes a folder of its own.
  const isBeside = dryRun && (isLongLived || isFolderInUse(shared) || lookedAt.has(shared));
  const directory = isBeside ? `${shared}.${randomUUID()}` : shared;
  const keep = options.keep && !isBeside;
  let isLooking = dryRun;
  if (isLooking) lookedAt.add(directory);
  const onClosed = (): void => {
    if (isLooking) lookedAt.delete(directory);
    isLooking = false;
  };
  let store: HubStore | undefined;
  try {
    const earlier = await findDownloads(parent);
    if (!dryRun) await renameEarlierStore(directory, repository, earlier);
    store = await HubStore.open(directory, options.hashFile);
    await store.mark(keep);
    // A local copy may list only some of the files.
    if (!isLocal) await writeListings(directory, repository, earlier, name.revision);
    await reuseFiles(store, repository, earlier, !dryRun);
    const trimCache = () => trimSourceCache(options.directory);
    const cachedBytes = () => cachedSourceBytes(options.directory, repository.repository);
    const wanted = {
      ...options,
      name: { ...name, file },
      cache,
      keep,
      onClosed,
      trimCache,
      cachedBytes,
    };
    return await openHubSource(repository, store, wanted);
  } catch (error) {
    await (isBeside ? store?.drop() : store?.close())?.finally(onClosed);
    onClosed();
    throw error;
  }
}

async function findRepository(
  name: HubSourceName,
  cache: HubCache | undefined,
  parent: string,
  { access, hashFile, signal, notify, bandwidth }: OpenHubOptions,
): Promise<{ repository: HubRepository; isLocal: boolean }> {
  const transport = transportOf(name.repository, access, bandwidth, notify);
  // Only the user's own commands have a cache. Other machines' runs must not get local copies of private models.
  const search = cache && { transport, name, cache, parent, hashFile };
  let found: HubRepository;
  let isLocal = access.offline === true;
  try {
    found = await (search && isLocal
      ? openLocalCopy(search)
      : openHubRepository(transport, name, signal));
  } catch (error) {
    if (search === undefined || !(error instanceof FaultError)) throw error;
    if (isOneOf(error.kind, REFUSALS)) throw await withLocalCopyHint(search, error);
    if (!isOneOf(error.kind, OUTAGES)) throw error;
    [found, isLocal] = [await openLocalCopy(search, error), true];
  }
  const { folder } = name;
  const repository = folder === undefined || folder === found.folder ? found : found.within(folder);
  return { repository, isLocal };
}

function nameOf(source: string): HubSourceName {
  const name = parseHubSource(source);
  if (name !== undefined) return name;
  throw new FaultError(hubFaults.badName, { why: JSON.stringify(source.slice(HUB_PREFIX.length)) });
}

/** @throws FaultError QD-2517, QD-2518 */
export function transportOf(
  repository: string,
  given: HubAccess,
  bandwidth?: Bandwidth,
  notify?: Notify,
): HubTransport {
  // A stored run, or the daemon's own settings, may pair a login with a mirror.
  const { url = PUBLIC_HUB_URL, login, offline, ...access } = restrictLogin(given);
  // The current token: a daemon runs for months, and a login expires after one.
  const token = (login === undefined ? undefined : readLogin(login, readFileSync)) ?? access.token;
  const sendNothing: typeof fetch = async (address) => {
    const path = /\/resolve\/[^/]+\/(.+)$/.exec(String(address))?.[1];
    const why = path && `${decodeURIComponent(path)} has not been downloaded`;
    throw new FaultError(hubFaults.offline, { file: repository, why });
  };
  return new HubTransport({
    url: parseHubUrl(url, token !== undefined),
    repository,
    token,
    login,
    notify,
    bandwidth,
    send: offline === true ? sendNothing : openConnection(access),
  });
}
