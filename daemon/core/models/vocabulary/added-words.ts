/**
 * Stores the words that a fine-tune has added to a WordPiece or Unigram vocabulary so that llama.cpp finds them.
 *
 *   Model + the added tokens of its checkpoint ──▶ correctAddedWords ──▶ Model
 *
 * advice/tokenizer-limits.ts reports the words that llama.cpp still treats differently.
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import { byKey } from '../../gguf/split.ts';
import type { Model } from '../family.ts';
import { i32s, strings } from '../key-values.ts';
import { listAddedTokens, tokenTypes } from './token-table.ts';

export interface AddedWord {
  readonly id: number;
  readonly text: string;
  /** Whether the original normalizes both the word and the text before it compares them. */
  readonly isNormalized: boolean;
  readonly isSingleWord: boolean;
  readonly stripsSpaces: boolean;
}

/** The `tokenizer.ggml.*` keys that decide how llama.cpp finds a word. */
export interface StoredVocabulary {
  readonly kind: unknown;
  readonly tokens: readonly string[];
  readonly types: readonly number[];
  readonly lowercases: boolean;
  readonly stripsAccents: boolean;
}

export function readStoredVocabulary({ general, vocabulary }: Model): StoredVocabulary {
  const values = byKey([...general, ...vocabulary]);
  const find = (name: string) => values.get(`tokenizer.ggml.${name}`);
  const [kind, tokens, types] = [find('model')?.value, find('tokens'), find('token_type')];
  const lowercases = kind === 'bert' && find('normalizer.lowercase')?.value !== false;
  return {
    kind,
    tokens: tokens?.type === 'array' && tokens.of === 'string' ? [...tokens.value] : [],
    types: types?.type === 'array' && types.of === 'i32' ? [...types.value] : [],
    lowercases,
    stripsAccents: (find('normalizer.strip_accents')?.value ?? lowercases) === true,
  };
}

/** Lists the added tokens that are not special and have a row in the embedding. */
export function listAddedWords(checkpoint: Checkpoint, { tokens }: StoredVocabulary): AddedWord[] {
  const entries = listAddedTokens(
    new ConfigReader('tokenizer.json', checkpoint.tokenizer),
    new ConfigReader('tokenizer_config.json', checkpoint.tokenizerConfig),
  ).filter(isJsonObject);
  // Most tokens are listed in both files.
  const distinct = new Map(entries.map((entry) => [entry['id'], entry]));
  return [...distinct.values()].flatMap(({ id, content: text, ...flags }) => {
    if (typeof id !== 'number' || typeof text !== 'string') return [];
    if (flags['special'] === true || tokens[id] === undefined) return [];
    return {
      id,
      text,
      isNormalized: flags['normalized'] !== false,
      isSingleWord: flags['single_word'] === true,
      stripsSpaces: flags['lstrip'] === true || flags['rstrip'] === true,
    };
  });
}

export function correctAddedWords(model: Model, checkpoint: Checkpoint): Model {
  const stored = readStoredVocabulary(model);
  if (stored.kind !== 'bert' && stored.kind !== 't5') return model;
  const correct = stored.kind === 'bert' ? correctWordPiece : correctUnigram;
  const { tokens, types } = correct(stored, listAddedWords(checkpoint, stored));
  const corrected = [
    strings('tokenizer.ggml.tokens', tokens),
    i32s('tokenizer.ggml.token_type', types),
  ];
  const vocabulary = model.vocabulary.map(
    (entry) => corrected.find(({ key }) => key === entry.key) ?? entry,
  );
  return { ...model, vocabulary };
}

/**
 * llama.cpp accepts a partial match with a user-defined token, which splits every character that shares its first
 * byte. It matches control tokens only as a whole.
 */
function correctUnigram({ tokens, types }: StoredVocabulary, words: readonly AddedWord[]) {
  const added = new Set(words.map(({ id }) => id));
  const correctType = (type: number, id: number): number => {
    // sentencepiece.bpe.model does not record that one of its pieces was also added as a word.
    const isWord = type === tokenTypes.userDefined || (type === tokenTypes.normal && added.has(id));
    if (!isWord) return type;
    return /\P{ASCII}/u.test(tokens[id] ?? '') ? tokenTypes.control : tokenTypes.userDefined;
  };
  return { tokens, types: types.map(correctType) };
}

/** llama.cpp finds a token with ▁ among the normalized words of a text, and any other added token as it is spelled. */
function correctWordPiece(stored: StoredVocabulary, words: readonly AddedWord[]) {
  const tokens = [...stored.tokens];
  const types = [...stored.types];
  const ids = new Map(tokens.map((text, id) => [text, id]));
  for (const { id, text, isNormalized } of words) {
    if (!stored.lowercases || types[id] !== tokenTypes.userDefined) continue;
    const normalized = normalize(text, stored);
    const token = isNormalized && /^[\p{Ll}\d]+$/u.test(normalized) ? `▁${normalized}` : text;
    // llama.cpp rejects duplicate tokens. In the original, an added word hides the vocabulary's own.
    const duplicate = ids.get(token);
    if (duplicate !== undefined) {
      if (token === text || types[duplicate] !== tokenTypes.normal) continue;
      tokens[duplicate] = `▁[PAD${duplicate}]`;
      types[duplicate] = tokenTypes.unused;
    }
    tokens[id] = token;
    ids.set(token, id);
  }
  return { tokens, types };
}

function normalize(text: string, { stripsAccents }: StoredVocabulary): string {
  const plain = stripsAccents ? text.normalize('NFD').replace(/\p{Mn}/gu, '') : text;
  // Unlike toLowerCase, tokenizers have no rule for a final sigma.
  return plain.replaceAll('Σ', 'σ').toLowerCase();
}
