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

// The form that the hub accepts for the name of an owner or a repository.
const PART = '[A-Za-z0-9](?:[A-Za-z0-9._-]{0,94}[A-Za-z0-9_-])?';
const NAME = new RegExp(
  `^(${PART}/${PART})(?:/([^@]+))?(?:@([A-Za-z0-9][A-Za-z0-9._/-]{0,199}))?$`,
);
const FILE = /^[^/\\\p{Cc}]+(?:\/[^/\\\p{Cc}]+){0,7}\.(?:gguf|safetensors|dat|imatrix|gguf_file)$/u;

const SITE = /^(?:hf:\/\/(?:models\/)?|(?:https?:\/\/)?(?:www\.)?(?:huggingface|hf)\.co\/)/;
const PAGE = /^([^/]+\/[^/]+)\/(?:tree|blob|resolve)\/([^/]+)(\/.+)?$/;
// As in hf://org/name@revision/file.gguf; of revisions only those below refs/ have slashes there.
const INNER_REVISION = /^([^/@]+\/[^/@]+)@(refs\/[^/]+\/[^/]+|[^/]+)(\/.+)?$/;
const TAG = /^((?:hf:)?[^/:@]+\/[^/:@]+):([\w.-]+)(@.+)?$/;

/**
 * The name that an address stands for: that of a page of huggingface.co, `hf.co/org/name` as Ollama
 * writes it, or `hf://org/name`. Undefined for any other text.
 */
export function nameOfAddress(text: string): string | undefined {
  if (!SITE.test(text)) return undefined;
  const path = text.replace(SITE, '').replace(/\/?(?:[?#].*)?$/, '');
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
