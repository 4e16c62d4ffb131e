/**
 * Opens a repository on a hub as a source.
 *
 *   `hf:org/name@revision` + access ──▶ openHub ──▶ Source   (read next: hub-source.ts)
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { FaultError } from '../../../proto/fault.ts';
import { HUB_PREFIX, type HubName, parseHubName, splitTag } from '../../../proto/hub-name.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import type { Source } from '../../ports/index.ts';
import type { SourceDirectoryOptions } from '../disk/source-directory.ts';
import { HubCache } from './hub-cache.ts';
import { hubFaults } from './hub-faults.ts';
import { sendThrough } from './hub-proxy.ts';
import type { HubRepository } from './hub-repository.ts';
import { openHubSource } from './hub-source.ts';
import { HubStore } from './hub-store.ts';
import { HubTransport, parseHubUrl } from './hub-transport.ts';
import { openCachedRepository, openHubRepository } from './open-repository.ts';
import { taggedFile } from './tagged-file.ts';

const HUB_URL = 'https://huggingface.co';

interface OpenHubOptions extends SourceDirectoryOptions {
  /** The directory for downloaded files: `<directory>/<org>--<name>/<commit>`. */
  readonly directory: string;
  readonly access: HubAccess;
  /** Whether downloaded files stay for the next run. */
  readonly keep: boolean;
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
  const file = tag === undefined ? name.file : taggedFile([...repository.files.keys()], tag);
  const folder = name.repository.replace('/', '--');
  const store = await HubStore.open(
    join(options.directory, folder, repository.commit),
    options.hashFile,
  );
  try {
    await store.mark(options.keep);
    return await openHubSource(repository, store, { ...options, name: { ...name, file }, cache });
  } catch (error) {
    await store.close();
    throw error;
  }
}

/** If the hub cannot be reached, its local cache is used, as Hugging Face's own tools do. */
async function findRepository(
  name: HubName,
  cache: HubCache | undefined,
  { access, hashFile, signal }: OpenHubOptions,
): Promise<HubRepository> {
  const transport = transportOf(name.repository, access);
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
  { url = HUB_URL, login, proxy, offline, ...access }: HubAccess,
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
    ...(proxy === undefined ? {} : { send: sendThrough(proxy) }),
    ...(offline === true ? { send: sendNothing } : {}),
  });
}
