/**
 * Finds the control tokens, and the ids of the named special tokens.
 *
 *   tokenizer_config.json ──▶ specialTexts ──▶ the texts that are CONTROL tokens
 *   tokenizer_config.json, config.json ──▶ specialIds ──▶ `tokenizer.ggml.*_token_id`
 */

import { FaultError } from '../../../../proto/fault.ts';
import { type ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { Json, JsonObject } from '../../checkpoint/json.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { tokenizerFaults } from '../faults.ts';
import { u32 } from '../key-values.ts';

/** Names in tokenizer_config.json and config.json, and in a GGUF; the order is that of the keys. */
const named = [
  // Without these two, llama.cpp uses defaults that are meant for other models.
  { source: 'bos', key: 'bos', isNeeded: true },
  { source: 'eos', key: 'eos', isNeeded: true },
  { source: 'unk', key: 'unknown' },
  // Misspelt in the format, too.
  { source: 'sep', key: 'seperator' },
  { source: 'pad', key: 'padding' },
  { source: 'cls', key: 'cls' },
  { source: 'mask', key: 'mask' },
  { source: 'eot', key: 'eot' },
] as const;

interface SpecialId {
  readonly entry: KeyValue;
  /** Whether tokenizer_config.json names it; else its id is in config.json. */
  readonly isNamed: boolean;
}

/**
 * The tokens that transformers calls special: those whose key ends in `_token`, and those of the lists and maps
 * beside them. Being marked special in `added_tokens_decoder` is not enough.
 */
export function specialTexts(tokenizerConfig: ConfigReader): ReadonlySet<string> {
  const { values } = tokenizerConfig;
  const extra = tokenizerConfig.has('extra_special_tokens')
    ? values['extra_special_tokens']
    : values['additional_special_tokens'];
  const tokens = [
    ...Object.entries(values).flatMap(([key, value]) => (key.endsWith('_token') ? [value] : [])),
    ...entriesOf(values['model_specific_special_tokens']),
    ...entriesOf(extra),
  ];
  return new Set(tokens.map(textOf).filter((text) => text !== undefined));
}

/**
 * tokenizer_config.json with what special_tokens_map.json says: older exports name their special tokens there,
 * and those take precedence.
 */
export function withSpecialMap(config: JsonObject, map: JsonObject | undefined): JsonObject {
  return map === undefined || Object.hasOwn(config, 'added_tokens_decoder')
    ? config
    : { ...config, ...map };
}

/**
 * The ids of the named special tokens: the text that tokenizer_config.json gives, looked up among the added
 * tokens; else the id in the root of config.json, else in its `text_config`. Lists are ignored, and so are
 * tokens without a row.
 *
 * @param last the token that the tokenizer appends to a text. That one ends a text then, and the one that
 *   tokenizer_config.json names ends a turn
 * @throws FaultError QD-2405 when the first or the last token of a text has no row
 */
export function specialIds(
  config: JsonObject,
  tokenizerConfig: ConfigReader,
  added: ReadonlyMap<string, number>,
  rows: number,
  last?: string,
): SpecialId[] {
  const { eos_token: eos } = tokenizerConfig.values;
  const isOther = last !== undefined && last !== textOf(eos);
  const ends = isOther ? { eos_token: last, eot_token: eos } : { eot_token: undefined };
  const tokens: Readonly<Record<string, Json | undefined>> = { ...tokenizerConfig.values, ...ends };
  return named.flatMap(({ source, key, ...kind }) => {
    const text = textOf(tokens[`${source}_token`]);
    const listed = text === undefined ? undefined : added.get(text);
    const id = listed ?? configuredId(config, `${source}_token_id`);
    if (id === undefined) return [];
    if (id < rows) {
      const entry = u32(`tokenizer.ggml.${key}_token_id`, id);
      return [{ entry, isNamed: listed !== undefined }];
    }
    if (!('isNeeded' in kind)) return [];
    throw new FaultError(tokenizerFaults.specialToken, {
      file: 'config.json',
      key: `${source}_token_id`,
      why: `${id} is not below ${rows}`,
    });
  });
}

function configuredId(config: JsonObject, key: string): number | undefined {
  const { text_config: text } = config;
  const values = [config[key], isJsonObject(text) ? text[key] : undefined];
  const isId = (value: unknown): value is number => Number.isSafeInteger(value);
  const id = values.find(isId);
  // Older exports write -1 for a missing token.
  return id === undefined || id < 0 ? undefined : id;
}

function entriesOf(group: Json | undefined): Json[] {
  return typeof group === 'object' && group !== null ? Object.values(group) : [];
}

/** A token is written as its text, or as an object with the text as `content`. */
export function textOf(token: Json | undefined): string | undefined {
  const { content } = isJsonObject(token) ? token : { content: token };
  return typeof content === 'string' ? content : undefined;
}
