/**
 * Reads the BPE tokens and merges from tokenizer.json.
 *
 *   tokenizer.json ──▶ readTokens, readMerges ──▶ tokenizer.ts, byte-level.ts
 */

import { FaultError } from '../../../../proto/fault.ts';
import { step } from '../../../../proto/remedy.ts';
import { type ConfigReader, isJsonObject, isList } from '../../checkpoint/config.ts';
import type { Json } from '../../checkpoint/json.ts';
import { tokenizerFaults } from '../faults.ts';
import { quoted } from '../quoted.ts';

/** `tokenizer.ggml.token_type`. */
export const tokenTypes = {
  normal: 1,
  unknown: 2,
  control: 3,
  userDefined: 4,
  unused: 5,
  byte: 6,
} as const;

// Eight times the largest known table of merges (514906), as for the vocabulary.
const MERGES_MAX = 2 ** 22;
// Gemma 4 adds about 6400.
const ADDED_TOKENS_MAX = 2 ** 20;
// A space inside a part would read as the space between the parts.
const SPACE_IN_PART = '\u0120';

export interface TokenTable {
  /** Id to text; undefined if no token has the id. */
  readonly tokens: readonly (string | undefined)[];
  /** Text to id, of the model's own vocabulary; merges refer to these. */
  readonly base: ReadonlyMap<string, number>;
  /** Text to id, of the added tokens, which may repeat ones of `base`. */
  readonly added: ReadonlyMap<string, number>;
  /** The texts of the added tokens that the file calls special. */
  readonly special: ReadonlySet<string>;
}

/**
 * The tokens of tokenizer.json, each with an id below `rows` of its own, and those that a fine-tune
 * has added in tokenizer_config.json alone. Added tokens without a row are left out.
 * @throws FaultError QD-2402, QD-2403, QD-2406
 */
export function readTokens(
  tokenizer: ConfigReader,
  tokenizerConfig: ConfigReader,
  rows: number,
): TokenTable {
  const { values } = tokenizer.object('model').object('vocab');
  const texts = Object.keys(values);
  const tokens: (string | undefined)[] = [];
  const base = new Map<string, number>();
  for (const text of texts) {
    const id = checkId(tokenizer, text, values[text], rows);
    if (tokens[id] !== undefined) throw repeatedId(tokenizer, id, text, tokens[id]);
    tokens[id] = text;
    base.set(text, id);
  }
  const listed = addedTokens(tokenizer);
  const known = new Set([...base.keys(), ...listed.map(contentOf)]);
  const unlisted = configuredTokens(tokenizerConfig).filter(
    (token) => !known.has(contentOf(token)),
  );
  const list = [...listed, ...unlisted].filter((token) => !isBeyond(token, rows));
  const { added, special } = readAdded(tokenizer, rows, { list, tokens, base });
  return { tokens: Array.from(tokens), base, added, special };
}

function addedTokens(tokenizer: ConfigReader): readonly Json[] {
  const { added_tokens: list = [] } = tokenizer.values;
  if (!isList(list)) return tokenizer.wrong('added_tokens', 'it must be a list');
  if (list.length > ADDED_TOKENS_MAX) throw tooLarge(tokenizer, 'added_tokens', ADDED_TOKENS_MAX);
  return list;
}

/** In the form of `added_tokens`, though the ids are the keys. */
function configuredTokens(config: ConfigReader): readonly Json[] {
  const key = 'added_tokens_decoder';
  if (!config.has(key)) return [];
  const { values } = config.object(key);
  const ids = Object.keys(values);
  if (ids.length > ADDED_TOKENS_MAX) throw tooLarge(config, key, ADDED_TOKENS_MAX);
  return ids.map((id) => {
    const token = values[id];
    return { ...(isJsonObject(token) ? token : {}), id: Number(id) };
  });
}

export function listAddedTokens(tokenizer: ConfigReader, tokenizerConfig: ConfigReader): Json[] {
  return [...addedTokens(tokenizer), ...configuredTokens(tokenizerConfig)];
}

/** The added tokens for which the embedding has no row: no model can have learned to use them. */
export function tokensWithoutRow(
  tokenizer: ConfigReader,
  tokenizerConfig: ConfigReader,
  rows: number,
): readonly string[] {
  const all = listAddedTokens(tokenizer, tokenizerConfig);
  const beyond = all.filter((token) => isBeyond(token, rows)).map(contentOf);
  return [...new Set(beyond)].filter((text) => typeof text === 'string');
}

function isBeyond(token: Json, rows: number): boolean {
  const { id, content } = isJsonObject(token) ? token : {};
  return typeof content === 'string' && Number.isSafeInteger(id) && Number(id) >= rows;
}

function contentOf(token: Json): Json | undefined {
  return isJsonObject(token) ? token['content'] : undefined;
}

interface Adding {
  readonly list: readonly Json[];
  readonly tokens: (string | undefined)[];
  readonly base: ReadonlyMap<string, number>;
}

/** Adds the tokens beyond the model's own vocabulary to `tokens`. */
function readAdded(
  tokenizer: ConfigReader,
  rows: number,
  { list, tokens, base }: Adding,
): Pick<TokenTable, 'added' | 'special'> {
  const added = new Map<string, number>();
  const special = new Set<string>();
  for (const [place, entry] of list.entries()) {
    const { id: anyId, content: text, special: isSpecial } = isJsonObject(entry) ? entry : {};
    if (typeof text !== 'string') {
      return tokenizer.wrong(`added_tokens[${place}]`, 'it must be an object with a content');
    }
    const id = checkId(tokenizer, text, anyId, rows);
    const other = tokens[id];
    if (other !== undefined && other !== text) throw repeatedId(tokenizer, id, text, other);
    if ((added.get(text) ?? base.get(text) ?? id) !== id) {
      throw new FaultError(tokenizerFaults.tokenIds, {
        file: tokenizer.file,
        key: `added_tokens[${place}]`,
        why: `${quoted(text)} has a second id, ${id}`,
      });
    }
    tokens[id] = text;
    added.set(text, id);
    if (isSpecial === true) special.add(text);
  }
  return { added, special };
}

function checkId(
  tokenizer: ConfigReader,
  text: string,
  id: Json | undefined,
  rows: number,
): number {
  if (typeof id !== 'number' || !Number.isSafeInteger(id) || id < 0) {
    return tokenizer.wrong('model.vocab', `the id of ${quoted(text)} is not an integer`);
  }
  if (id >= rows) {
    throw new FaultError(tokenizerFaults.vocabularySize, {
      file: tokenizer.file,
      why: `${quoted(text)} has id ${id}, and vocab_size is ${rows}`,
    });
  }
  return id;
}

/** Each merge as `left right`, in the order of their ranks. */
export function readMerges(tokenizer: ConfigReader, base: ReadonlyMap<string, number>): string[] {
  const { merges: list } = tokenizer.object('model').values;
  if (!Array.isArray(list)) return tokenizer.wrong('model.merges', 'it must be a list');
  if (list.length > MERGES_MAX) throw tooLarge(tokenizer, 'model.merges', MERGES_MAX);
  // Half a million merges: avoid allocating a list for a valid one.
  return list.map((merge: Json, place) => {
    const [left, right] = mergeParts(tokenizer, merge, place);
    if (!base.has(left) || !base.has(right) || !base.has(left + right)) {
      const unknown = [left, right, left + right].find((text) => !base.has(text)) ?? '';
      throw brokenMerge(tokenizer, place, `${quoted(unknown)} is not a token`);
    }
    return typeof merge === 'string' ? merge : `${withoutSpaces(left)} ${withoutSpaces(right)}`;
  });
}

/** The token with which a word starts; in any large vocabulary that is all of a common word. */
export function firstToken(tokenizer: ConfigReader, word: string): number {
  const vocabulary = tokenizer.object('model').object('vocab');
  const { merges } = tokenizer.object('model').values;
  const pairs = Array.isArray(merges) ? merges.map((merge: Json) => [merge].flat().join(' ')) : [];
  const parts = vocabulary.has(word) ? [word] : [...word];
  for (;;) {
    const ranks = parts.slice(1).map((right, at) => pairs.indexOf(`${parts[at]} ${right}`));
    const at = ranks.indexOf(Math.min(...ranks.filter((rank) => rank >= 0)));
    if (at < 0) return vocabulary.integer(parts[0] ?? '', { min: 0, max: MERGES_MAX });
    parts.splice(at, 2, `${parts[at]}${parts[at + 1]}`);
  }
}

function mergeParts(
  tokenizer: ConfigReader,
  merge: Json,
  place: number,
): readonly [string, string] {
  const parts: unknown = typeof merge === 'string' ? merge.split(' ') : merge;
  if (Array.isArray(parts) && parts.length === 2) {
    const left: unknown = parts[0];
    const right: unknown = parts[1];
    if (typeof left === 'string' && typeof right === 'string') return [left, right];
  }
  throw brokenMerge(tokenizer, place, 'it is not two parts');
}

function withoutSpaces(part: string): string {
  return part.includes(' ') ? part.replaceAll(' ', SPACE_IN_PART) : part;
}

/** @throws FaultError QD-2401 */
export function refuseTokenizer(key: string, why: string): never {
  const hint =
    "check that the tokenizer is the model's own; if it is, run the model with sentence-transformers";
  throw new FaultError(tokenizerFaults.tokenizerKind, {
    file: 'tokenizer.json',
    key,
    why,
    remedies: [step(hint)],
  });
}

function repeatedId(tokenizer: ConfigReader, id: number, text: string, other: string): FaultError {
  return new FaultError(tokenizerFaults.tokenIds, {
    file: tokenizer.file,
    why: `${quoted(text)} and ${quoted(other)} both have id ${id}`,
  });
}

function brokenMerge(tokenizer: ConfigReader, place: number, why: string): FaultError {
  const key = `model.merges[${place}]`;
  return new FaultError(tokenizerFaults.mergeParts, { file: tokenizer.file, key, why });
}

function tooLarge(tokenizer: ConfigReader, key: string, most: number): FaultError {
  const why = `more than ${most} entries`;
  return new FaultError(tokenizerFaults.tokenizerSize, { file: tokenizer.file, key, why });
}

// Texts like these are markers of a template, whatever type the file gives them.
const looksSpecial = /^(?:<\|.*\|>|<｜.*｜>|<unused\d+>|<pad>|<mask>)$/s;

/** The type of a token that was added to the vocabulary. */
export function addedType(text: string, special: ReadonlySet<string>): number {
  return special.has(text) || looksSpecial.test(text) ? tokenTypes.control : tokenTypes.userDefined;
}

/**
 * As many texts as the embedding has rows: an id without a token gets one that no text encodes to. Whoever
 * adds a token by hand may write its spaces as SentencePiece does.
 * @param types of all rows
 */
export function paddedTokens({ tokens, base }: TokenTable, types: readonly number[]): string[] {
  return types.map((type, id) => {
    const text = tokens[id] ?? `[PAD${id}]`;
    return type === tokenTypes.userDefined && !base.has(text) ? text.replaceAll('▁', ' ') : text;
  });
}

/** Byte-level vocabularies write the unprintable bytes, in order, as the characters from U+0100 on. */
export function printableByte(byte: number): string {
  if (byte <= 0x20) return String.fromCharCode(0x100 + byte);
  if (byte >= 0x7f && byte <= 0xa0) return String.fromCharCode(0x121 + byte - 0x7f);
  return String.fromCharCode(byte === 0xad ? 0x143 : byte);
}
