/**
 * Builds the `general.*` keys, which identify a model to programs and hubs.
 *
 *   name + model card + generation_config.json ──▶ generalKeys ──▶ `general.*`
 *
 * The keys, their order and where each value is from are those of llama.cpp's own converter. What the
 * card says wins over what the name says. docs/internals/gguf.md has the table.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { GivenMetadata } from '../../../../proto/requests/requests.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { modelFaults } from '../faults.ts';
import { f32, i32, str, strings, u32 } from '../key-values.ts';
import { cutName, titleOf } from './name-parts.ts';

export interface Identity {
  readonly architecture: string;
  readonly name: string;
  /** Whether a person chose the name, which is then written as it is. */
  readonly isTyped: boolean;
  /** The front matter of the model card, as parsed YAML. */
  readonly card: unknown;
  /** Values that the user sets by key. */
  readonly metadata?: GivenMetadata;
  readonly generationConfig: JsonObject | undefined;
  readonly elements: number;
  /** The size as it was counted, where the name has none. */
  readonly counted: string;
}

/** @throws FaultError QD-2309 where a person gives a key that is none of these */
export function generalKeys(identity: Identity): KeyValue[] {
  const card = new Card(identity.card);
  const given = new Given(identity.metadata ?? {});
  const first = (keys: readonly string[]): readonly unknown[] =>
    keys.map((key) => card.entries(key)).find(({ length }) => length > 0) ?? [];
  const keys = [
    str('general.architecture', identity.architecture),
    str('general.type', identity.architecture === 'clip' ? 'mmproj' : 'model'),
    ...samplingKeys(identity.generationConfig ?? {}, given),
    ...textKeys(identity, card, given),
    ...relatives(
      'base_model',
      given.names('base_models') ?? first(['base_model', 'base_models', 'base_model_sources']),
    ),
    ...relatives('dataset', first(['datasets', 'dataset', 'dataset_sources'])),
    ...given.list('tags', [...card.list('tags'), ...card.list('pipeline_tag')]),
    ...given.list('languages', [...card.list('languages'), ...card.list('language')]),
  ];
  given.checkAllTaken();
  return keys;
}

function textKeys(identity: Identity, card: Card, given: Given): KeyValue[] {
  const { name, isTyped, elements, counted } = identity;
  const parts = cutName(name, elements);
  const texts: readonly (readonly [key: string, value: string | undefined])[] = [
    ['name', isTyped ? name : (card.ofModel('name') ?? titleOf(name))],
    ['author', card.ofModel('author') ?? card.text('model_creator')],
    ['version', card.ofModel('version') ?? parts.version],
    ['organization', card.ofModel('organization')],
    ['finetune', card.ofModel('finetune') ?? parts.finetune],
    ['basename', card.ofModel('basename') ?? card.text('model_type') ?? parts.basename],
    ['description', card.ofModel('description')],
    // Only whoever publishes a file knows these five.
    ['quantized_by', undefined],
    ['size_label', card.ofModel('size_label') ?? parts.size ?? counted],
    ['license', card.list('license').join(', ') || undefined],
    ['license.name', card.text('license_name')],
    ['license.link', card.text('license_link')],
    ...addresses.map((key) => [key, undefined] as const),
    ...addresses.map((key) => [`source.${key}`, card.text(key)] as const),
  ];
  return texts.flatMap(([key, value]) => given.text(key, value));
}

const addresses = ['url', 'doi', 'uuid', 'repo_url'] as const;

/** By the names that generation_config.json has for them; integers are i32. */
const sampling = [
  { key: 'top_k', source: 'top_k', isWhole: true },
  { key: 'top_p', source: 'top_p' },
  { key: 'min_p', source: 'min_p' },
  { key: 'xtc_probability', source: 'xtc_probability' },
  { key: 'xtc_threshold', source: 'xtc_threshold' },
  { key: 'temp', source: 'temperature' },
  { key: 'penalty_last_n', source: 'penalty_last_n', isWhole: true },
  { key: 'penalty_repeat', source: 'penalty_repeat' },
  { key: 'mirostat', source: 'mirostat', isWhole: true },
  { key: 'mirostat_tau', source: 'mirostat_tau' },
  { key: 'mirostat_eta', source: 'mirostat_eta' },
] as const;

function samplingKeys(config: JsonObject, given: Given): KeyValue[] {
  const { sequence, repetition_penalty: penalty = 1 } = config;
  // That is transformers' name for it, and 1 is the default of both programs.
  const stated: JsonObject = penalty === 1 ? config : { penalty_repeat: penalty, ...config };
  return [
    ...given.text('sampling.sequence', typeof sequence === 'string' ? sequence : undefined),
    ...sampling.flatMap(({ key, source, ...kind }) => {
      const value = given.number(`sampling.${key}`) ?? stated[source];
      if (typeof value !== 'number' || Math.abs(value) > I32_MAX) return [];
      if (!('isWhole' in kind)) return [f32(`general.sampling.${key}`, value)];
      return Number.isInteger(value) ? [i32(`general.sampling.${key}`, value)] : [];
    }),
  ];
}

const I32_MAX = 2 ** 31 - 1;
const HUB = 'https://huggingface.co';
const relativeFields = [
  ...['name', 'author', 'version', 'organization', 'description', 'url', 'doi', 'uuid'],
  'repo_url',
] as const;

/** What a model is derived from: `org/name`, a URL, or a map of the fields. */
function relatives(kind: string, list: readonly unknown[]): KeyValue[] {
  if (list.length === 0) return [];
  const keys = list.flatMap((entry, index) => {
    const fields = fieldsOf(entry);
    return relativeFields.flatMap((field) => {
      const value = fields[field];
      return value === undefined ? [] : [str(`general.${kind}.${index}.${field}`, value)];
    });
  });
  return [u32(`general.${kind}.count`, list.length), ...keys];
}

type Fields = Partial<Record<(typeof relativeFields)[number], string>>;

function fieldsOf(entry: unknown): Fields {
  if (typeof entry === 'object' && entry !== null) {
    const values = new Map<string, unknown>(Object.entries(entry));
    return Object.fromEntries(
      relativeFields.flatMap((field) => {
        const value = values.get(field);
        return typeof value === 'string' ? [[field, value]] : [];
      }),
    );
  }
  const text = String(entry);
  if (/^https?:\/\//.test(text)) return { repo_url: text };
  const [organization = '', name] = text.split('/', 2);
  if (name === undefined) return { name: titleOf(text) };
  // The element count is arbitrary: that of the other model is unknown.
  const { version } = cutName(name, Number.NaN);
  return {
    name: titleOf(name),
    organization: titleOf(organization),
    version,
    repo_url: `${HUB}/${text}`,
  };
}

/** Values that the user sets by key; each overrides what was found. */
class Given {
  readonly #values: Map<string, unknown>;

  constructor(metadata: GivenMetadata) {
    this.#values = new Map(Object.entries(metadata));
  }

  text(name: string, found: string | undefined): KeyValue[] {
    const value = this.#take(name, isText) ?? found;
    return value === undefined ? [] : [str(`general.${name}`, value)];
  }

  number(name: string): number | undefined {
    return this.#take(name, (given) => typeof given === 'number');
  }

  /** One text or several. */
  names(name: string): readonly string[] | undefined {
    const one = this.#take(name, isText);
    return one === undefined ? this.#take(name, isTexts) : [one];
  }

  list(name: string, found: readonly string[]): KeyValue[] {
    return lists(name, this.#take(name, isTexts) ?? found);
  }

  checkAllTaken(): void {
    const [key] = this.#values.keys();
    if (key !== undefined) throw new FaultError(modelFaults.metadataKey, { key });
  }

  /** A value of another kind stays, and is rejected in the end. */
  #take<Value>(name: string, isMeant: (value: unknown) => value is Value): Value | undefined {
    const key = `general.${name}`;
    const value = this.#values.get(key);
    if (!isMeant(value)) return undefined;
    this.#values.delete(key);
    return value;
  }
}

function isText(value: unknown): value is string {
  return typeof value === 'string';
}

function isTexts(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.every(isText);
}

function lists(name: string, values: readonly string[]): KeyValue[] {
  return values.length === 0 ? [] : [strings(`general.${name}`, values)];
}

// Texts of a card are shown by other programs, which expect words and not pages.
const TEXT_LENGTH_MAX = 2000;
const ENTRIES_MAX = 200;

/** Values from a card's front matter, which is untrusted. */
class Card {
  readonly #values: ReadonlyMap<string, unknown>;

  constructor(head: unknown) {
    const isMap = typeof head === 'object' && head !== null && !Array.isArray(head);
    this.#values = new Map(isMap ? Object.entries(head) : []);
  }

  text(key: string): string | undefined {
    return textOf(this.#values.get(key));
  }

  /** Under the key itself, else with `model_` in front. */
  ofModel(key: string): string | undefined {
    return this.text(key) ?? this.text(`model_${key}`);
  }

  entries(key: string): readonly unknown[] {
    const value = this.#values.get(key);
    const list: readonly unknown[] = Array.isArray(value) ? value : [value];
    return list.filter((entry) => entry !== undefined && entry !== null).slice(0, ENTRIES_MAX);
  }

  list(key: string): readonly string[] {
    return this.entries(key).flatMap((entry) => textOf(entry) ?? []);
  }
}

function textOf(value: unknown): string | undefined {
  const text = typeof value === 'number' ? String(value) : value;
  const isText = typeof text === 'string' && text !== '' && text.length <= TEXT_LENGTH_MAX;
  return isText ? text : undefined;
}
