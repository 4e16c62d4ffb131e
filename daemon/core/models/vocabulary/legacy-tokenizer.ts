/**
 * Builds tokenizer.json from the legacy files that trainers saved before it existed.
 *
 *   tokenizer.model, tiktoken.model, vocab.txt, or vocab.json and merges.txt ──▶ olderTokenizer ──▶ tokenizer.json
 *
 * transformers does the same when it opens such a checkpoint. Read next: sentence-piece.ts, byte-level.ts.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import { checkpointFaults } from '../../checkpoint/faults.ts';
import type { Json, JsonObject } from '../../checkpoint/json.ts';
import { parsePieceModel } from '../../checkpoint/sentencepiece-model.ts';
import { COMPAT_FOLDER } from '../../checkpoint/tokenizer-folder.ts';
import { buildBertNormalizer, isBertTokenizer } from './embedder-normalizer.ts';
import { isQwen4, stepsOfRule } from './pre-tokenizer.ts';
import { specialTexts, textOf } from './special-tokens.ts';
import { kimiSpecialTokens, ofTiktoken, TIKTOKEN } from './tiktoken.ts';
import { tokenTypes } from './token-table.ts';

export const WORD_PIECES = 'vocab.txt';
// Half a million tokens take about 5 MB.
export const WORD_PIECES_BYTES_MAX = 8_000_000;

export interface OlderFiles {
  readonly config: JsonObject;
  readonly tokenizerConfig: JsonObject;
  /** The bytes of tokenizer.model. */
  readonly pieceModel: Uint8Array | undefined;
  /** The text of tiktoken.model. */
  readonly ranks?: string;
  /** The content of vocab.json, from text to id. */
  readonly vocabulary: JsonObject | undefined;
  /** The text of merges.txt. */
  readonly merges: string | undefined;
  /** The text of vocab.txt. */
  readonly wordPieces?: string;
  /** The content of added_tokens.json, from text to id. */
  readonly added: JsonObject | undefined;
}

/**
 * Undefined if a file is missing.
 * @throws FaultError QD-2225 if the files of Kimi or Qwen4 are missing, or only tokenizer.json could say how text is split into words
 */
export function olderTokenizer(files: OlderFiles): JsonObject | undefined {
  const { pieceModel, vocabulary, merges } = files;
  if (pieceModel !== undefined) return ofPieces(pieceModel, files);
  // The file does not say how text is split into words, and other publishers do it differently.
  if (/^kimi_k2/.test(String(files.config['model_type']))) {
    if (files.ranks === undefined)
      throw new FaultError(checkpointFaults.tokenizerMissing, { file: TIKTOKEN });
    const added = (ranks: number) => kimiSpecialTokens(files.tokenizerConfig, ranks);
    return ofTiktoken(files.ranks, 'kimi-k2', added);
  }
  if (isQwen4(files.config) && (files.ranks !== undefined || vocabulary === undefined))
    return ofQwen4Ranks(files);
  if (files.wordPieces !== undefined) return ofWordPieces(files.wordPieces, files);
  if (vocabulary === undefined || merges === undefined) return undefined;
  const lines = merges.split(/\r?\n/).filter((line) => line !== '');
  const isTitled = lines[0]?.startsWith('#version') === true;
  const { wholeWords, ...steps } = stepsOfRule(ruleOf(files));
  return {
    model: {
      type: 'BPE',
      vocab: vocabulary,
      merges: isTitled ? lines.slice(1) : lines,
      ignore_merges: wholeWords,
    },
    added_tokens: addedTokens(files),
    ...steps,
    // tokenizer_config.json decides whether a token is prepended.
    ...(files.tokenizerConfig['add_bos_token'] !== true && {
      post_processor: { type: 'ByteLevel' },
    }),
  };
}

function ofQwen4Ranks(files: OlderFiles): JsonObject {
  const added = addedTokens(files);
  if (files.ranks === undefined || added.length === 0) {
    throw new FaultError(checkpointFaults.tokenizerMissing, {
      file: `${COMPAT_FOLDER}tokenizer.json`,
      why: files.ranks && `${TIKTOKEN} needs a tokenizer_config.json that lists the special tokens`,
      hint: `download it: hf download REPO --include '${COMPAT_FOLDER}*' --local-dir SOURCE`,
    });
  }
  return {
    ...ofTiktoken(files.ranks, 'qwen4', () => added),
    post_processor: { type: 'ByteLevel' },
  };
}

/** Scores and types of the pieces are read from tokenizer.model itself. */
function ofPieces(bytes: Uint8Array, files: OlderFiles): JsonObject {
  const { pieces } = parsePieceModel('tokenizer.model', bytes);
  const marks = pieces.flatMap(({ text: content, type }, id) =>
    type === tokenTypes.control || type === tokenTypes.unknown
      ? [{ id, content, special: true }]
      : [],
  );
  const vocab = Object.fromEntries(pieces.map(({ text }, id) => [text, id]));
  return {
    model: { type: 'BPE', byte_fallback: true, vocab, merges: [] },
    added_tokens: [...marks, ...addedTokens(files)],
    normalizer: { type: 'Prepend', prepend: '▁' },
  };
}

function ofWordPieces(text: string, files: OlderFiles): JsonObject {
  if (!isBertTokenizer(files)) {
    throw new FaultError(checkpointFaults.tokenizerMissing, {
      file: 'tokenizer.json',
      why: `${WORD_PIECES} is enough only for BertTokenizer; other classes may split words in ways that llama.cpp lacks`,
      hint: 'download tokenizer.json if the model has one; otherwise run it with sentence-transformers',
    });
  }
  const lines = text.replace(/\r?\n$/, '').split(/\r?\n/);
  const ids = new Map(lines.map((token, id) => [token, id]));
  const [cls = '', sep = '', ...others] = ['cls', 'sep', 'unk', 'pad', 'mask'].map(
    (name) => textOf(files.tokenizerConfig[`${name}_token`]) ?? `[${name.toUpperCase()}]`,
  );
  const special = [cls, sep, ...others].flatMap((content) => {
    const id = ids.get(content);
    return id === undefined ? [] : { id, content, special: true };
  });
  return {
    model: { type: 'WordPiece', vocab: Object.fromEntries(ids) },
    added_tokens: [...special, ...addedTokens(files)],
    normalizer: buildBertNormalizer(files.tokenizerConfig),
    pre_tokenizer: { type: 'BertPreTokenizer' },
    post_processor: { type: 'BertProcessing', cls: [cls], sep: [sep] },
  };
}

function addedTokens({ added = {}, tokenizerConfig }: OlderFiles): Json[] {
  const special = specialTexts(new ConfigReader('tokenizer_config.json', tokenizerConfig));
  const { added_tokens_decoder: listed } = tokenizerConfig;
  // Its entries only add detail about the same tokens.
  if (isJsonObject(listed)) {
    return Object.entries(listed).map(([id, token]) => {
      return { ...(isJsonObject(token) ? token : {}), id: Number(id) };
    });
  }
  return Object.entries(added).map(([content, id]) => {
    return { id, content, special: special.has(content) };
  });
}

/** These classes have a fixed pre-tokenizer; others define it in tokenizer.json. */
const rulesOfClasses: readonly (readonly [name: RegExp, rule: string])[] = [
  [/^Qwen2Tokenizer/, 'qwen2'],
  [/^Qwen3_5Tokenizer/, 'qwen35'],
  [/^GPT2Tokenizer/, 'gpt-2'],
];

function ruleOf({ config, tokenizerConfig }: OlderFiles): string {
  const { tokenizer_class: named } = tokenizerConfig;
  const { model_type: model } = config;
  const usual = /^qwen[23]/.test(String(model)) ? 'Qwen2Tokenizer' : 'of an unknown class';
  const name = typeof named === 'string' ? named : usual;
  const rule = rulesOfClasses.find(([pattern]) => pattern.test(name))?.[1];
  if (rule !== undefined) return rule;
  throw new FaultError(checkpointFaults.tokenizerMissing, {
    file: 'tokenizer.json',
    why: `vocab.json and merges.txt do not say how a tokenizer ${JSON.stringify(name)} splits text into words`,
  });
}
