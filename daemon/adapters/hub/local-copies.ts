/**
 * Finds a complete copy of a repository on this machine, for when the hub is of no use.
 *
 *   the cache of `hf download`, else quantd's own downloads ──▶ HubRepository, with a notice that names its commit
 */

import { FaultError } from '../../../proto/fault.ts';
import type { HubSourceName } from '../../../proto/hub-name.ts';
import { findDownloads, listWholeFiles, newestRefs } from './earlier-downloads.ts';
import type { HubCache } from './hub-cache.ts';
import { hubFaults } from './hub-faults.ts';
import { COMMIT } from './hub-file.ts';
import { HubRepository } from './hub-repository.ts';
import type { HubTransport } from './hub-transport.ts';
import { openCachedRepository } from './open-repository.ts';

interface LocalSearch {
  readonly transport: HubTransport;
  readonly name: HubSourceName;
  readonly cache: HubCache;
  /** The repository's folder in the data directory. */
  readonly parent: string;
  readonly hashFile: (path: string) => Promise<Uint8Array>;
}

const WEIGHTS = /^[^/]+\.(?:safetensors|gguf)$|^(?:pytorch|adapter)_model[^/]*\.bin$/;
const SHARD = /-\d+-of-(\d+)\.\w+$/;

/**
 * @param why the hub is down or busy; undefined if the user wants no connection
 * @throws FaultError QD-2526, or `why`, if there is no copy of the revision
 */
export async function openLocalCopy(search: LocalSearch, why?: FaultError): Promise<HubRepository> {
  const { transport, cache, hashFile } = search;
  const wanted = await findLastCommit(search);
  const name = { ...search.name, revision: wanted ?? search.name.revision };
  const openCached = () => openCachedRepository(transport, name, { cache, hashFile, why });
  const cached = await openCached().catch(() => undefined);
  if (cached !== undefined && isComplete([...cached.files.keys()], name)) return cached;
  const ownCopies = await findOwnCopies(search);
  const own = ownCopies.find(({ commit }) => commit === wanted);
  if (own !== undefined) {
    const files = new Map(own.files.map((file) => [file.file, file]));
    const reason = why === undefined ? 'HF_HUB_OFFLINE is set' : (why.detail.why ?? why.kind.what);
    const notice = `${reason}: using commit ${own.commit}, which quantd has downloaded before`;
    return new HubRepository(transport, own.commit, files, [notice], name.folder);
  }
  const commit = (await findCompleteSnapshot({ ...search, name })) ?? ownCopies[0]?.commit;
  if (commit === undefined || commit === wanted) return cached ?? (await openCached());
  const hint = `this machine has all weights of another commit: use ${pinned(name, commit)}`;
  throw new FaultError(why?.kind ?? hubFaults.offline, {
    file: name.repository,
    ...why?.detail,
    hint,
  });
}

/** The commit of the revision when quantd or the hub's own tools last asked. A copy of an earlier one will not do. */
async function findLastCommit({ parent, name, cache }: LocalSearch): Promise<string | undefined> {
  const { revision = 'main' } = name;
  if (COMMIT.test(revision)) return revision;
  const own = (await findDownloads(parent)).flatMap(({ refs }) => refs);
  const cached = await cache.refOf(revision);
  return newestRefs(cached ? [...own, cached] : own).find((ref) => ref.revision === revision)
    ?.commit;
}

/** The hub's refusal stands, but its hint names a local copy, if there is one. */
export async function withLocalCopyHint(
  search: LocalSearch,
  refusal: FaultError,
): Promise<FaultError> {
  const wanted = await findLastCommit(search);
  const own = (await findOwnCopies(search)).find(({ commit }) => commit === wanted);
  const commit = own?.commit ?? (await findCompleteSnapshot(search));
  if (commit === undefined) return refusal;
  const place = own === undefined ? "the hub's cache on this machine" : "quantd's data directory";
  const hint = `${refusal.toMessage().hint}. Or use the copy in ${place}: set HF_HUB_OFFLINE=1, and give ${pinned(search.name, commit)}`;
  return new FaultError(refusal.kind, { ...refusal.detail, hint }, { cause: refusal });
}

/** The complete downloads of any commit, the most recently used first. */
async function findOwnCopies({ parent, name }: LocalSearch) {
  const complete = [];
  for (const download of await findDownloads(parent)) {
    if (download.folder !== name.folder) continue;
    if (isComplete(await listWholeFiles(download), { file: name.file })) complete.push(download);
  }
  return complete;
}

/** Finds a cached commit that has all weights. It prefers the commit that the revision names. */
async function findCompleteSnapshot({ cache, name }: LocalSearch): Promise<string | undefined> {
  const named = await cache.commitOf(name.revision ?? 'main');
  for (const commit of [...(named === undefined ? [] : [named]), ...(await cache.commits())]) {
    if (isComplete(await cache.paths(commit), name)) return commit;
  }
  return undefined;
}

/** Whether these files include the named one, or else some weights, with all their shards. */
function isComplete(
  present: readonly string[],
  { file, folder }: Pick<HubSourceName, 'file' | 'folder'>,
): boolean {
  const prefix = folder === undefined ? '' : `${folder}/`;
  const isWanted = (path: string): boolean =>
    file === undefined
      ? path.startsWith(prefix) && WEIGHTS.test(path.slice(prefix.length))
      : path === file;
  const stemOf = (path: string): string => path.replace(SHARD, '');
  const counts = new Map<string, number>();
  for (const path of present) counts.set(stemOf(path), (counts.get(stemOf(path)) ?? 0) + 1);
  const hasAllShards = (path: string): boolean =>
    (counts.get(stemOf(path)) ?? 0) >= Number(SHARD.exec(path)?.[1] ?? 1);
  return present.some((path) => isWanted(path) && hasAllShards(path));
}

function pinned({ repository, folder, file }: HubSourceName, commit: string): string {
  const inner = folder ?? file;
  return `${repository}${inner === undefined ? '' : `/${inner}`}@${commit}`;
}
