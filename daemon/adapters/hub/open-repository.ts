/**
 * Finds the commit of a revision, and the files of a repository.
 *
 *   org/name, revision ──▶ openHubRepository ──▶ HubRepository   (read next: hub-repository.ts)
 *
 * The commit is the one from which the files are served (X-Repo-Commit), as for `hf download`:
 * a mirror's API may have an older copy than its files.
 */

import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import { describeMissing } from '../disk/source/check-hf-download.ts';
import type { HubCache } from './hub-cache.ts';
import { hubFaults } from './hub-faults.ts';
import { COMMIT, firstHeader, type HubFile } from './hub-file.ts';
import { listByApi, listByNames } from './hub-listing.ts';
import { HubRepository } from './hub-repository.ts';
import type { HubTransport } from './hub-transport.ts';

interface WantedRepository {
  /** Branch, tag or commit; undefined means `main`. */
  readonly revision?: string;
  /** The only file that is needed, if there is one. */
  readonly file?: string;
  /** The folder with the checkpoint, if it is not at the top. */
  readonly folder?: string | undefined;
}

interface CachedOptions {
  readonly cache: HubCache | undefined;
  readonly hashFile: (path: string) => Promise<Uint8Array>;
  readonly why?: FaultError;
}

// Every checkpoint or adapter has one of these.
const CONFIG_FILES = ['config.json', 'adapter_config.json'];
// Then the API has the reason, since the response to a HEAD has no text.
const UNSAID: ReadonlySet<FaultKind> = new Set([
  ...[hubFaults.fileMissing, hubFaults.unexpectedReply, hubFaults.forbidden],
]);
const WITHOUT_LIST: ReadonlySet<FaultKind> = new Set([
  ...[hubFaults.repositoryMissing, hubFaults.revisionMissing, hubFaults.unexpectedReply],
  ...[hubFaults.tokenWanted, hubFaults.tokenRefused, hubFaults.forbidden],
]);

const NO_TEMPLATE =
  "the hub's cache has no chat template; if the repository has chat_template.jinja, download it and run the command again with --overwrite";
const UNLISTED = 'the hub does not list files, so files with the usual names are used';

/**
 * Opens a repository for reading.
 * @throws FaultError QD-25xx
 */
export async function openHubRepository(
  transport: HubTransport,
  { revision = 'main', file, folder }: WantedRepository,
  signal?: AbortSignal,
): Promise<HubRepository> {
  const fetch = fetchOf(transport, signal);
  const configs = CONFIG_FILES.map((name) => (folder === undefined ? name : `${folder}/${name}`));
  const commit = COMMIT.test(revision)
    ? revision
    : ((await commitOfFiles(transport, revision, file === undefined ? configs : [file], signal)) ??
      (await describeRevision(transport, revision, signal)).commit);
  try {
    const files = await understood(() => listByApi(transport, commit, fetch, signal));
    return new HubRepository(transport, commit, files);
  } catch (fault) {
    if (!isOneOf(fault, WITHOUT_LIST)) throw fault;
    const files = await listByNames(transport, commit, { file, folder }, signal);
    if (files.size === 0) throw fault;
    return new HubRepository(transport, commit, files, [UNLISTED]);
  }
}

/**
 * Opens a repository for publishing: as the API lists it, which also makes the commit, with every file.
 * @throws FaultError QD-25xx
 */
export async function openPublished(
  transport: HubTransport,
  signal: AbortSignal,
  revision = 'main',
): Promise<{ repository: HubRepository; isPrivate: boolean | undefined }> {
  const fetch = fetchOf(transport, signal);
  const { commit, isPrivate } = await describeRevision(transport, revision, signal);
  const files = await understood(() => listByApi(transport, commit, fetch, signal));
  return { repository: new HubRepository(transport, commit, files), isPrivate };
}

/**
 * Opens a repository from the cache of the hub's own tools, without a connection.
 * @param why the hub did not answer; undefined if the user wants no connection
 * @throws FaultError QD-2526, or `why`, if the cache has nothing
 */
export async function openCachedRepository(
  transport: HubTransport,
  { revision = 'main', file }: WantedRepository,
  { cache, hashFile, why }: CachedOptions,
): Promise<HubRepository> {
  const commit = await cache?.commitOf(revision);
  if (cache === undefined || commit === undefined) {
    const hint = `with a connection: hf download ${transport.repository}, or unset HF_HUB_OFFLINE`;
    throw why ?? new FaultError(hubFaults.offline, { file: transport.repository, hint });
  }
  const notice = `${why?.detail.why ?? ''}: using the last downloaded revision from the hub's cache, commit ${commit}`;
  const files = await cache.files(commit, hashFile);
  const isCheckpoint = file === undefined && CONFIG_FILES.some((name) => files.has(name));
  const gaps = isCheckpoint ? await checkComplete(transport.repository, cache, commit, files) : [];
  return new HubRepository(transport, commit, files, why === undefined ? gaps : [notice, ...gaps]);
}

/**
 * @returns notices about files that the cache lacks
 * @throws FaultError QD-2526 if the GGUF would behave differently without one of them
 */
async function checkComplete(
  repository: string,
  cache: HubCache,
  commit: string,
  files: ReadonlyMap<string, HubFile>,
): Promise<string[]> {
  const { essential, optional, mayLackTemplate } = await cache.findMissing(commit, files);
  const [file] = essential;
  if (file !== undefined) {
    const hint = `with a connection: hf download ${repository} ${[...essential, ...optional].join(' ')}`;
    throw new FaultError(hubFaults.offline, { file, why: 'the repository has it', hint });
  }
  if (mayLackTemplate) return [NO_TEMPLATE];
  return optional.length === 0 ? [] : [describeMissing(optional, repository)];
}

/** `fetch` for the library, which passes no signal on. */
function fetchOf(transport: HubTransport, signal: AbortSignal | undefined): typeof fetch {
  return (input, init) => transport.fetch(input, signal === undefined ? init : { ...init, signal });
}

/** Undefined if the hub has none of the files, or does not name its commit. */
async function commitOfFiles(
  transport: HubTransport,
  revision: string,
  files: readonly string[],
  signal: AbortSignal | undefined,
): Promise<string | undefined> {
  for (const file of files) {
    try {
      const { headers } = await transport.head(revision, file, signal);
      const commit = firstHeader(headers, 'x-repo-commit') ?? '';
      return COMMIT.test(commit) ? commit : undefined;
    } catch (error) {
      if (!isOneOf(error, UNSAID)) throw error;
    }
  }
  return undefined;
}

/** What the API says about a revision. A mirror may leave out whether the repository is private. */
export async function describeRevision(
  transport: HubTransport,
  revision: string,
  signal: AbortSignal | undefined,
): Promise<{ commit: string; isPrivate: boolean | undefined; isGated: boolean }> {
  const { repository, hubUrl } = transport;
  const fetch = fetchOf(transport, signal);
  const { modelInfo } = await import('@huggingface/hub');
  const wanted = { name: repository, revision, additionalFields: ['sha' as const] };
  const info = await understood(() => modelInfo({ ...wanted, hubUrl, fetch }));
  const isPrivate = typeof info.private === 'boolean' ? info.private : undefined;
  if (COMMIT.test(info.sha)) return { commit: info.sha, isPrivate, isGated: Boolean(info.gated) };
  throw new FaultError(hubFaults.unexpectedReply, {
    why: 'the revision does not resolve to a commit',
  });
}

function isOneOf(error: unknown, kinds: ReadonlySet<FaultKind>): boolean {
  return error instanceof FaultError && kinds.has(error.kind);
}

/** Errors of the library count as faults of the hub; faults pass unchanged. */
async function understood<Result>(work: () => Promise<Result>): Promise<Result> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof SyntaxError || error instanceof TypeError)) throw error;
    const why = error.message.slice(0, 300);
    throw new FaultError(hubFaults.unexpectedReply, { why }, { cause: error });
  }
}
