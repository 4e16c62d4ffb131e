/**
 * Extracts what outputs and releases inherit from the model card of their source.
 *
 *   front matter of README.md, as parsed YAML ──▶ withoutPlaces ──▶ `general.*` of a GGUF
 *                                                      └──▶ sourceCardOf ──▶ SourceCard
 *
 * The keys are those that the Hugging Face Hub reads from the YAML between `---` lines. Trainers write
 * many of them, also paths of the machine that they ran on.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { parseHubName } from '../../../../proto/hub-name.ts';
import { isGenericFolder } from '../../models/metadata/model-name.ts';
import { makeFaults } from '../make-faults.ts';
import { wrongValue } from './lint-card.ts';

export interface SourceCard {
  readonly license?: string;
  readonly licenseName?: string;
  readonly licenseLink?: string;
  readonly pipelineTag?: string;
  readonly author?: string;
  readonly quantizedBy?: string;
  readonly tags?: readonly string[];
  /** The models of a hub under which the release is listed. */
  readonly base?: { readonly models: readonly string[]; readonly relation: string };
  readonly languages: readonly string[];
  /** Keys that ask a reader to agree before a download, with their texts. */
  readonly gating: readonly (readonly [key: string, text: string])[];
}

export const noSourceCard: SourceCard = { languages: [], gating: [] };

// A tag or the name of a licence; longer texts are something else.
const VALUE_LENGTH_MAX = 300;
const GATING_LENGTH_MAX = 10_000;
const LANGUAGES_MAX = 200;
const LANGUAGE_LENGTH_MAX = 20;
const FENCE = '---';

/** The YAML front matter of a card; undefined if it has none. Line ends may be CRLF. */
export function cardHead(text: string): string | undefined {
  const lines = text.split(/\r?\n/);
  if (lines[0] !== FENCE) return undefined;
  const end = lines.indexOf(FENCE, 1);
  return end < 0 ? undefined : lines.slice(1, end).join('\n');
}

// A POSIX or Windows path: the whole string, or after a space or punctuation; inside a URL only if llama.cpp's
// converter built it from a path.
const PATH =
  /huggingface\.co\/\/|^(?:~?\/|\.{1,2}[/\\]|\\)|(?:^|[\s"'(=:,])(?:~?\/(?!\/)[^\s/]+\/|[A-Za-z]:[/\\](?!\/)|file:)/;
const DATA_FILE = /\.(?:jsonl?|csv|parquet|arrow|txt|zip)$/i;

/** Whether a text has no local path. */
export const isPublic = (text: string): boolean => !PATH.test(text);

/** Keys whose values name something on a hub. */
const naming: Readonly<Record<string, (text: string) => boolean>> = {
  base_model: isOnHub,
  base_models: isOnHub,
  base_model_sources: isOnHub,
  datasets: isDataset,
  dataset: isDataset,
  dataset_sources: isDataset,
};

/** `org/name`, or a URL. */
function isOnHub(text: string): boolean {
  if (/^https?:\/\/[^/]/.test(text)) return true;
  const named = parseHubName(text);
  if (named === undefined || named.file !== undefined) return false;
  return !named.repository.split('/').some(isGenericFolder);
}

/** Old ones on the hub have no organization. */
function isDataset(text: string): boolean {
  return isPublic(text) && !DATA_FILE.test(text);
}

/**
 * The front matter without local paths, which mean nothing elsewhere and are private.
 * @returns also the keys that had such values
 * @throws FaultError badCard
 */
export function withoutPlaces(head: unknown): {
  readonly head: object | undefined;
  readonly keys: readonly string[];
} {
  if (head === undefined || head === null) return { head: undefined, keys: [] };
  if (!isMap(head)) throw new FaultError(makeFaults.badCard, { why: 'it is not a YAML mapping' });
  const keys = new Set<string>();
  const kept = Object.entries(head).map(([key, value]): [string, unknown] => {
    const isMeant = (Object.hasOwn(naming, key) && naming[key]) || isPublic;
    const isKept = (entry: unknown, isFine = isMeant): boolean => {
      if (typeof entry !== 'string' || isFine(entry)) return true;
      keys.add(key);
      return false;
    };
    // Outputs inherit strings, lists and maps of them, and nothing deeper.
    const clean = (entry: unknown): unknown => {
      if (!isMap(entry)) return entry;
      return Object.fromEntries(Object.entries(entry).filter(([, text]) => isKept(text, isPublic)));
    };
    if (Array.isArray(value)) return [key, value.filter((entry) => isKept(entry)).map(clean)];
    return [key, isKept(value) ? clean(value) : undefined];
  });
  return { head: Object.fromEntries(kept), keys: [...keys] };
}

function isMap(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** @param head the parsed YAML of a card's front matter */
export function sourceCardOf(head: unknown): SourceCard {
  if (!isMap(head)) return noSourceCard;
  const values = new Map<string, unknown>(Object.entries(head));
  const text = (key: string): string | undefined => {
    const value: unknown = values.get(key);
    const isText = typeof value === 'string' && value !== '' && value.length <= VALUE_LENGTH_MAX;
    return isText ? value : undefined;
  };
  // What the hub would reject in the card of a release.
  const isValid = (key: string, value: unknown): boolean => wrongValue(key, value) === undefined;
  const license = text('license');
  const isNamed = license === undefined || isValid('license', license);
  const pipelineTag = text('pipeline_tag');
  const stated = {
    license: isNamed ? license : 'other',
    licenseName: text('license_name') ?? (isNamed ? undefined : license),
    licenseLink: text('license_link'),
    author: text('author') ?? text('model_author') ?? text('model_creator'),
    quantizedBy: text('quantized_by'),
    tags: values.has('tags') ? textsOf(values.get('tags')) : undefined,
    pipelineTag: isValid('pipeline_tag', pipelineTag) ? pipelineTag : undefined,
  };
  const kept = Object.entries(stated).filter(([, value]) => value !== undefined);
  const language: unknown = values.get('language');
  const languages = (Array.isArray(language) ? language : [language])
    .filter((each) => isValid('language', each) && String(each).length <= LANGUAGE_LENGTH_MAX)
    .slice(0, LANGUAGES_MAX);
  const gating = [...values].flatMap(([key, value]): [string, string][] => {
    const isText = typeof value === 'string' && value.length <= GATING_LENGTH_MAX;
    return /^extra_gated_[a-z_]+$/.test(key) && isText ? [[key, value]] : [];
  });
  return { ...Object.fromEntries(kept), languages, gating };
}

type Values = Readonly<Record<string, unknown>>;

const cardKeys = {
  'general.license': 'license',
  'general.license.name': 'license_name',
  'general.license.link': 'license_link',
  'general.author': 'author',
  'general.quantized_by': 'quantized_by',
  'general.languages': 'language',
  'general.tags': 'tags',
};

/** The front matter of the source's card, where `keys` (of `--metadata` or of a GGUF) do not say otherwise. */
export function statedHead(head: unknown, keys: Values): Values {
  // The source's tags, such as `safetensors`, are about its own files.
  const isOutdated = (key: string): boolean =>
    ['tags', 'quantized_by'].includes(key) ||
    (key.startsWith('license') && 'general.license' in keys);
  return Object.fromEntries([
    ...Object.entries(isMap(head) ? head : {}).filter(([key]) => !isOutdated(key)),
    ...Object.entries(cardKeys).flatMap(([from, to]) => (from in keys ? [[to, keys[from]]] : [])),
  ]);
}

interface Descent {
  readonly name: string;
  readonly keys: Values;
  /** Where the source itself is from. */
  readonly repository: string | undefined;
  readonly head: Values;
  /** The adapter_config.json that a merged model may still have. */
  readonly adapter: Values | undefined;
}

/** A fine-tune that no hub has is listed under its base, but not as a quantization of it. */
export function baseOf({ name, keys, repository, head, adapter }: Descent): SourceCard['base'] {
  const models = [
    keys['general.base_models'],
    repository,
    head['base_model'],
    adapter?.['base_model_name_or_path'],
    keys['general.base_model.0.repo_url'],
  ]
    .map((value) =>
      textsOf(value)
        .map((text) => text.replace('https://huggingface.co/', ''))
        .filter((text) => isOnHub(text) && wrongValue('base_model', text) === undefined),
    )
    .find(({ length }) => length > 0);
  if (models === undefined) return undefined;
  const [first = '', second] = models;
  const isItself = first === repository || first.toLowerCase().endsWith(`/${name.toLowerCase()}`);
  return { models, relation: second !== undefined ? 'merge' : isItself ? 'quantized' : 'finetune' };
}

function textsOf(value: unknown): string[] {
  return [value].flat().filter((each): each is string => typeof each === 'string' && each !== '');
}
