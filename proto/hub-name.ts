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
const WEIGHTS = /\/(?:adapter_model|adapters|consolidated|model)(?:[-.][^/]+)?\.safetensors$/;

const SITE =
  /^(?:hf:\/\/(?:models\/)?|(?:https?:\/\/)?(?:www\.)?(?:huggingface|hf)\.co\/|git@hf\.co:)/i;
const PAGE = /^([^/]+\/[^/]+)\/(?:tree|blob|resolve|raw|blame|commits?)\/([^/]+)(\/.+)?$/;
/** The tabs of a repository's page that say nothing about its files. */
const TAB = /^([^/]+\/[^/]+)\/(?:discussions|community|settings|colab|kaggle)(?:\/.*)?$/;
/** The commands that Hugging Face offers to copy, up to the model. */
const COMMAND =
  /^(?:\w+=\S+\s+)*(?:git\s+clone|ollama\s+(?:run|pull)|(?:hf|huggingface-cli)\s+download|vllm\s+serve|docker\s+model\s+run|llama(?:-cli|-server|\s+\w+)\s+-hf)\s+(\S+)/;
const HEADING = new RegExp(`^(${PART})\\s*/\\s*(${PART})$`);
const QUOTED = /^(?:"(.+)"|'(.+)'|`(.+)`|“(.+)”|‘(.+)’|<(.+)>)$/;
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
  const isMirror = mirror !== '' && text.toLowerCase().startsWith(base.toLowerCase());
  const site = isMirror ? base : SITE.exec(text)?.[0];
  if (site === undefined) return undefined;
  const path = text.slice(site.length).replace(/(?:\.git)?\/?(?:[?#].*)?$/, '');
  try {
    return decodeURIComponent(nameOfPage(path));
  } catch {
    return undefined;
  }
}

function nameOfPage(path: string): string {
  const [, repository, revision, file = ''] = PAGE.exec(path) ?? INNER_REVISION.exec(path) ?? [];
  if (repository === undefined) return TAB.exec(path)?.[1] ?? path;
  // A file such as README.md, config.json or model.safetensors stands for the model beside it.
  const isBeside = EXTENSION.test(file) && (WEIGHTS.test(file) || !FILE.test(file.slice(1)));
  return `${repository}${isBeside ? file.replace(/\/[^/]*$/, '') : file}@${revision}`;
}

/** Removes the quotes that a text was copied with. */
export function unquote(text: string): string {
  const trimmed = text.trim();
  return QUOTED.exec(trimmed)?.slice(1).find(Boolean) ?? trimmed;
}

/**
 * The name or address in a text that was copied: in quotes, in a command, from the heading of a page, from the end
 * of a sentence, or with a slash or `.git` at its end.
 */
export function unwrapPaste(text: string): string {
  const bare = unquote(text).replace(HEADING, '$1/$2');
  const word = withoutPunctuation(unquote(COMMAND.exec(bare)?.[1] ?? bare));
  return /^([\w-][\w.-]*\/[^/]+?)(?:\.git\/?|\/)$/.exec(word)?.[1] ?? word;
}

/** No name on a hub ends with a punctuation mark, but a path may. */
function withoutPunctuation(word: string): string {
  const bare = word.replace(/(?<=[\w/-])[.,;:!)]{1,3}$/, '');
  const isName = /^https?:\/\//i.test(bare) || SITE.test(bare) || parseHubName(splitTag(bare).name);
  return isName ? bare : word;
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
