/**
 * Opens a repository on a hub as a source.
 *
 *   `hf:org/name@revision` + access ──▶ openHub ──▶ Source   (read next: hub-source.ts)
 */

import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { FaultError } from '../../../proto/fault.ts';
import { HUB_PREFIX, type HubName, parseHubName, splitTag } from '../../../proto/hub-name.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import type { Source } from '../../ports/index.ts';
import { sizeOf } from '../disk/file-access.ts';
import { isFolderInUse } from '../disk/folders-in-use.ts';
import { system } from '../system/system.ts';
import { openConnection } from './connection/open-connection.ts';
import { HubCache } from './hub-cache.ts';
import { hubFaults } from './hub-faults.ts';
import type { HubRepository, Pace } from './hub-repository.ts';
import { type HubHashOptions, openHubSource } from './hub-source.ts';
import { HubStore } from './hub-store.ts';
import { HubTransport, parseHubUrl } from './hub-transport.ts';
import { openCachedRepository, openHubRepository } from './open-repository.ts';
import { cachedSourceBytes, trimSourceCache } from './source-cache.ts';
import { taggedFile } from './tagged-file.ts';

export type { Pace };

const HUB_URL = 'https://huggingface.co';
const LOOK_POLL_MS = 100;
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
  readonly notify?: (text: string) => void;
  /** The bandwidth limit of a guest. */
  readonly pace?: Pace | undefined;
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
  const repository = await findRepository(name, cache, options);
  repository.limit(options.pace);
  const file = tag === undefined ? name.file : taggedFile([...repository.files.keys()], tag);
  const folder = name.repository.replace('/', '--');
  const shared = join(options.directory, folder, repository.commit);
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
    store = await HubStore.open(directory, options.hashFile);
    await store.mark(keep);
    if (isBeside) await linkFrom(shared, repository, store);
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

/** Spares a second download of the files that another run has complete. */
async function linkFrom(folder: string, { files }: HubRepository, store: HubStore): Promise<void> {
  for (const file of files.values()) {
    if (!system.isValidPath(file.file)) continue;
    const path = join(folder, 'files', file.file);
    if ((await sizeOf(path)) === file.bytes) await store.hardLink(file, path);
  }
}

/** If the hub cannot be reached, its local cache is used, as Hugging Face's own tools do. */
async function findRepository(
  name: HubName,
  cache: HubCache | undefined,
  { access, hashFile, signal, notify }: OpenHubOptions,
): Promise<HubRepository> {
  const transport = transportOf(name.repository, access, notify);
  if (access.offline === true) return openCachedRepository(transport, name, { cache, hashFile });
  try {
    return await openHubRepository(transport, name, signal);
  } catch (why) {
    if (!(why instanceof FaultError) || why.kind !== hubFaults.unreachable) throw why;
    return openCachedRepository(transport, name, { cache, hashFile, why });
  }
}

function nameOf(source: string): HubName {
  const name = parseHubName(source);
  if (name !== undefined) return name;
  throw new FaultError(hubFaults.badName, { why: JSON.stringify(source.slice(HUB_PREFIX.length)) });
}

/** The current token: a daemon runs for months, and a login expires after one. */
function readLogin(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8').trim() || undefined;
  } catch {
    return undefined;
  }
}

/** @throws FaultError QD-2517, QD-2518 */
export function transportOf(
  repository: string,
  { url = HUB_URL, login, offline, ...access }: HubAccess,
  notify?: (text: string) => void,
): HubTransport {
  const token = (login === undefined ? undefined : readLogin(login)) ?? access.token;
  const sendNothing = async (): Promise<never> => {
    throw new FaultError(hubFaults.offline, { file: repository });
  };
  return new HubTransport({
    url: parseHubUrl(url, token !== undefined),
    repository,
    token,
    login,
    notify,
    send: offline === true ? sendNothing : openConnection(access),
  });
}
