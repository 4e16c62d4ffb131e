/** Lists where llama.cpp tokenizes the texts of an embedder or reranker differently from the original. */

import type { Notice } from '../../../proto/events/notices.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { isJsonObject, isList } from '../checkpoint/config.ts';
import { parseLength } from '../checkpoint/sentence-settings.ts';
import { byKey } from '../gguf/split.ts';
import type { Model } from '../models/family.ts';
import { quotedList } from '../models/quoted.ts';
import {
  type AddedWord,
  listAddedWords,
  readStoredVocabulary,
  type StoredVocabulary,
} from '../models/vocabulary/added-words.ts';
import { isBertTokenizer } from '../models/vocabulary/embedder-normalizer.ts';
import { stepsOf } from '../models/vocabulary/pre-tokenizer.ts';
import { tokenTypes } from '../models/vocabulary/token-table.ts';
import { otherVectors } from './embedder-defects.ts';
import { useOf } from './model-use.ts';

// BertTokenizer has this limit built in.
const WORD_CHARACTERS_MAX = 100;

/** @param checkpoint undefined if the source is a GGUF */
export function listTokenizerLimits(model: Model, checkpoint: Checkpoint | undefined): Notice[] {
  const stored = readStoredVocabulary(model);
  const { kind, lowercases, stripsAccents } = stored;
  const distinguished = [!lowercases && 'case', !stripsAccents && 'accents'].filter(Boolean);
  const limits = [
    stripsAccents &&
      'llama.cpp drops the vowels of Korean and Hindi when it strips accents, so results in these languages differ from the original',
    kind === 'bert' &&
      distinguished.length > 0 &&
      `llama.cpp must be recent: older versions, such as build 9222, remove the ${distinguished.join(' and ')} that this model distinguishes`,
    kind === 't5' &&
      'llama.cpp ignores a space at the end of a text, which the original may count as a token',
    readSetting(model, 'pre') === 'modern-bert' &&
      'llama.cpp does not normalize Unicode as the original does: send texts in NFC',
    checkpoint?.sentenceSettings?.lowercases === true &&
      !lowercases &&
      otherVectors(
        'the original converts texts to lowercase, but llama.cpp does not: lowercase them in your program',
      ),
  ].filter((text) => text !== false);
  if (checkpoint === undefined) return limits;
  return [
    ...limits,
    ...(kind === 'bert' ? listWordPieceLimits(checkpoint) : []),
    ...listFramingLimits(model, checkpoint),
    ...listAddedWordLimits(model, stored, listAddedWords(checkpoint, stored)),
  ];
}

function readSetting({ general, vocabulary }: Model, name: string): unknown {
  return byKey([...general, ...vocabulary]).get(`tokenizer.ggml.${name}`)?.value;
}

function listWordPieceLimits(checkpoint: Checkpoint): Notice[] {
  const { model, normalizer } = checkpoint.tokenizer;
  const [step = {}] = stepsOf(normalizer, 'normalizers');
  const stated =
    isJsonObject(model) && !isBertTokenizer(checkpoint) ? model['max_input_chars_per_word'] : null;
  return [
    `llama.cpp splits words of over ${parseLength(stated) ?? WORD_CHARACTERS_MAX} characters, such as long hashes, which the original reads as one unknown token`,
    step['handle_chinese_chars'] === false &&
      otherVectors(
        'llama.cpp treats each Chinese character as a word, but the original does not (handle_chinese_chars), so results in Chinese and Japanese differ',
      ),
    step['clean_text'] === false &&
      'llama.cpp removes control characters, but the original does not (clean_text)',
  ].filter((text) => text !== false);
}

/** Covers special tokens, and what the tokenizer puts around a text. */
function listFramingLimits(model: Model, { tokenizer, tokenizerConfig }: Checkpoint): Notice[] {
  const addsSpace = stepsOf(tokenizer['pre_tokenizer'], 'pretokenizers').some(
    (step) => step['type'] === 'ByteLevel' && step['add_prefix_space'] === true,
  );
  const template = stepsOf(tokenizer['post_processor'], 'processors').flatMap(({ single = [] }) =>
    isList(single) ? single : [],
  );
  const ends = ['add_bos_token', 'add_eos_token'];
  const omitted = ends.filter((key) => readSetting(model, key) === false);
  const contradicted = omitted.filter((key) => tokenizerConfig[key] === true);
  if (tokenizerConfig['add_prefix_space'] === false && readSetting(model, 'add_space_prefix'))
    contradicted.push('add_prefix_space');
  return [
    addsSpace &&
      otherVectors(
        'the original puts a space before each text (add_prefix_space), but llama.cpp does not: add it in your program',
      ),
    template.length > 1 + ends.length - omitted.length &&
      otherVectors(
        'llama.cpp adds at most one token at each end of a text: add the others of post_processor in tokenizer.json in your program',
      ),
    contradicted.length > 0 &&
      `the GGUF follows tokenizer.json, although tokenizer_config.json differs in ${quotedList(contradicted)}`,
    tokenizerConfig['split_special_tokens'] === true &&
      'llama.cpp recognizes special tokens inside a text, but the original does not (split_special_tokens)',
  ].filter((text) => text !== false);
}

function listAddedWordLimits(
  model: Model,
  { kind, tokens, types, lowercases, stripsAccents }: StoredVocabulary,
  words: readonly AddedWord[],
): string[] {
  const isLiteral = ({ id }: AddedWord) => kind !== 'bert' || !tokens[id]?.startsWith('▁');
  const hasOtherSpellings = ({ text }: AddedWord) =>
    lowercases || stripsAccents
      ? /\p{Cased}/u.test(text)
      : kind === 't5' && text !== text.normalize('NFKC');
  const naming = (limit: string, isAffected: (word: AddedWord) => boolean) => {
    const affected = words.filter(isAffected).map(({ text }) => text);
    return affected.length > 0 && `${limit}: ${quotedList(affected)}`;
  };
  return [
    naming(
      'llama.cpp finds these added terms only when they are spelled exactly like this',
      (word) => isLiteral(word) && word.isNormalized && hasOtherSpellings(word),
    ),
    words.some((word) => !isLiteral(word) && !word.isSingleWord) &&
      'llama.cpp splits a word differently from the original if an added word is only a part of it',
    naming(
      'llama.cpp also finds these added terms inside longer words (single_word)',
      (word) => isLiteral(word) && word.isSingleWord,
    ),
    kind !== 'bert' &&
      kind !== 't5' &&
      naming(
        'llama.cpp keeps the spaces around these added terms (lstrip, rstrip)',
        ({ stripsSpaces }) => stripsSpaces,
      ),
    kind === 't5' &&
      useOf(model) === 'reranker' &&
      naming(
        'when it reranks, llama-server does not find these added words, so texts with them get other scores',
        ({ id }) => types[id] === tokenTypes.control,
      ),
  ].filter((text) => text !== false);
}
