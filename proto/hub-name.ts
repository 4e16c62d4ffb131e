/**
 * Parses the name of a hub repository, in places where a path is also allowed.
 *
 *   `org/name`, `org/name@revision`, `org/name/file.gguf@revision` ──▶ HubName
 *
 * Read next: docs/hub.md.
 */

/** Marks a name that is not a path; in requests every name has it. */
export const HUB_PREFIX = 'hf:';

export interface HubName {
  /** `org/name`. */
  readonly repository: string;
  /** Branch, tag or commit; undefined for the repository's default. */
  readonly revision: string | undefined;
  /** One file, by its path from the top; undefined for the whole repository. */
  readonly file: string | undefined;
}

/** The name of a SOURCE, which may also be a folder in a repository. */
export interface HubSourceName extends HubName {
  readonly folder?: string | undefined;
}

// The form that the hub accepts for the name of an owner or a repository.
const PART = '[A-Za-z0-9](?:[A-Za-z0-9._-]{0,94}[A-Za-z0-9_-])?';
const NAME = new RegExp(
  `^(${PART}/${PART})(?:/([^@]+))?(?:@([A-Za-z0-9][A-Za-z0-9._/-]{0,199}))?$`,
);
const FILE = /^[^/\\\p{Cc}]+(?:\/[^/\\\p{Cc}]+){0,7}\.(?:gguf|safetensors|dat|imatrix|gguf_file)$/u;
const FOLDER = /^[^/\\\p{Cc}]+(?:\/[^/\\\p{Cc}]+){0,7}$/u;
// A name such as v1.5 is a folder's.
const EXTENSION = /\.[A-Za-z][A-Za-z0-9]{0,10}$/;

const SITE = /^(?:hf:\/\/(?:models\/)?|(?:https?:\/\/)?(?:www\.)?(?:huggingface|hf)\.co\/)/;
const PAGE = /^([^/]+\/[^/]+)\/(?:tree|blob|resolve)\/([^/]+)(\/.+)?$/;
// As in hf://org/name@revision/file.gguf; of revisions only those below refs/ have slashes there.
const INNER_REVISION = /^([^/@]+\/[^/@]+)@(refs\/[^/]+\/[^/]+|[^/]+)(\/.+)?$/;
const TAG = /^((?:hf:)?[^/:@]+\/[^/:@]+):([\w.-]+)(@.+)?$/;

/**
 * The name that an address stands for: that of a page of huggingface.co, `hf.co/org/name` as Ollama
 * writes it, or `hf://org/name`. Undefined for any other text.
 * @param mirror the address of another hub, whose pages count too
 */
export function nameOfAddress(text: string, mirror = ''): string | undefined {
  const base = mirror.replace(/\/*$/, '/');
  const site = mirror !== '' && text.startsWith(base) ? base : SITE.exec(text)?.[0];
  if (site === undefined) return undefined;
  const path = text.slice(site.length).replace(/\/?(?:[?#].*)?$/, '');
  const [, repository, revision, file = ''] = PAGE.exec(path) ?? INNER_REVISION.exec(path) ?? [];
  try {
    return decodeURIComponent(repository === undefined ? path : `${repository}${file}@${revision}`);
  } catch {
    return undefined;
  }
}

/** Takes the type out of `org/name:Q4_K_M`, by which llama.cpp and Ollama choose a file. */
export function splitTag(text: string): { readonly name: string; readonly tag?: string } {
  const [, repository, tag, revision = ''] = TAG.exec(text) ?? [];
  return tag === undefined ? { name: text } : { name: `${repository}${revision}`, tag };
}

/** The name in `text`, with or without the prefix; undefined if it is not a valid name. */
export function parseHubName(text: string): HubName | undefined {
  const bare = text.startsWith(HUB_PREFIX) ? text.slice(HUB_PREFIX.length) : text;
  const [, repository, file, revision] = NAME.exec(bare) ?? [];
  if (repository === undefined || /--|\.\./.test(repository)) return undefined;
  if (file !== undefined && (!FILE.test(file) || file.split('/').includes('..'))) return undefined;
  if (revision?.includes('..')) return undefined;
  return { repository, revision, file };
}

/** As `parseHubName`, but `org/name/checkpoint-500` is the checkpoint in that folder. */
export function parseHubSource(text: string): HubSourceName | undefined {
  const [, start = '', folder = '', revision = ''] =
    /^([^/]+\/[^/@]+)\/([^@]+)(@.*)?$/.exec(text) ?? [];
  const isFolder =
    FOLDER.test(folder) && !EXTENSION.test(folder) && !/(^|\/)\.\.?(\/|$)/.test(folder);
  const name = parseHubName(text);
  if (name !== undefined || !isFolder) return name;
  const repository = parseHubName(`${start}${revision}`);
  return repository && { ...repository, folder };
}
