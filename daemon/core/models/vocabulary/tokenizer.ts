/**
 * Builds the vocabulary of a GGUF from tokenizer.json and tokenizer_config.json.
 *
 *   Checkpoint + embedding rows ──▶ describeVocabulary ──▶ `tokenizer.*` keys
 *
 * For byte-pair encoders with SentencePiece conventions: spaces become ▁ before encoding, bytes
 * without a token of their own are written <0xHH>. Order of the keys: model, tokens, scores,
 * token_type, merges, special ids, chat_template, add_*, as llama.cpp's own converter writes them.
 * Source of the facts: docs/internals/gemma4.md. Read next: special-tokens.ts.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { Json } from '../../checkpoint/json.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { tokenizerFaults } from '../faults.ts';
import { bool, f32s, i32s, str, strings } from '../key-values.ts';
import { templateKeys } from './chat-template.ts';
import { specialIds, specialTexts } from './special-tokens.ts';
import {
  addedType,
  paddedTokens,
  readMerges,
  readTokens,
  type TokenTable,
  tokenTypes,
} from './token-table.ts';

/** What is specific to one family's vocabulary. */
export interface TokenizerKind {
  /** `tokenizer.ggml.model`. */
  readonly model: string;
  /** Tokens that are matched in any text and shown in output, whatever the config calls them. */
  readonly userDefined: ReadonlySet<string>;
}

// Ranks of merges decide, scores are not read; every token gets the same low one.
const SCORE = -1000;
// For this tokenizer model, llama.cpp starts every text with it.
const BOS_KEY = 'tokenizer.ggml.bos_token_id';

/**
 * @param rows of the embedding table: llama.cpp needs exactly as many tokens, so missing ones are
 *   filled with `[PADn]`, which no text encodes to
 * @throws FaultError QD-2401 to QD-2407; QD-2205 and QD-2206 for single values
 */
export function describeVocabulary(
  checkpoint: Checkpoint,
  rows: number,
  kind: TokenizerKind,
): KeyValue[] {
  const tokenizer = new ConfigReader('tokenizer.json', checkpoint.tokenizer);
  const tokenizerConfig = new ConfigReader('tokenizer_config.json', checkpoint.tokenizerConfig);
  checkKind(tokenizer);
  const vocabulary = readTokens(tokenizer, tokenizerConfig, rows);
  checkNoGaps(tokenizer, vocabulary);
  checkBytes(tokenizer, vocabulary.base);
  const special = specialTexts(tokenizerConfig);
  const ids = specialIds(checkpoint.config, tokenizerConfig, vocabulary.added, rows).map(
    ({ entry }) => entry,
  );
  if (!ids.some(({ key }) => key === BOS_KEY)) {
    const { file } = tokenizerConfig;
    throw new FaultError(tokenizerFaults.specialToken, { file, key: 'bos_token' });
  }
  const types = typesOf(vocabulary, rows, special, kind.userDefined);
  return [
    str('tokenizer.ggml.model', kind.model),
    strings('tokenizer.ggml.tokens', paddedTokens(vocabulary, types)),
    f32s('tokenizer.ggml.scores', new Array<number>(rows).fill(SCORE)),
    i32s('tokenizer.ggml.token_type', types),
    strings('tokenizer.ggml.merges', readMerges(tokenizer, vocabulary.base)),
    ...ids,
    ...templateKeys(checkpoint),
    // For this tokenizer model, llama.cpp adds BOS whatever the file says, and never prepends ▁.
    bool('tokenizer.ggml.add_space_prefix', false),
    bool('tokenizer.ggml.add_bos_token', true),
  ];
}

/** Every option that changes how text is split must match what llama.cpp has built in. */
function checkKind(tokenizer: ConfigReader): void {
  const refuse = (key: string, why: string): never => {
    throw new FaultError(tokenizerFaults.tokenizerKind, { file: tokenizer.file, key, why });
  };
  const model = tokenizer.object('model');
  if (model.string('type') !== 'BPE') refuse('model.type', 'it must be BPE');
  if (!model.boolean('byte_fallback', { default: false })) {
    refuse('model.byte_fallback', 'it must be true');
  }
  if (model.boolean('ignore_merges', { default: false })) {
    refuse('model.ignore_merges', 'it must be false');
  }
  for (const key of ['continuing_subword_prefix', 'end_of_word_suffix']) {
    if (model.string(key, { default: '' }) !== '') refuse(`model.${key}`, 'it must be empty');
  }
  const { normalizer } = tokenizer.values;
  if (!replacesSpaces(normalizer)) {
    refuse('normalizer', 'it must replace each space by ▁ and do nothing else');
  }
  if (tokenizer.object('decoder').string('type') !== 'Sequence') {
    refuse('decoder.type', 'it must be Sequence');
  }
}

function replacesSpaces(normalizer: Json | undefined): boolean {
  if (!isJsonObject(normalizer)) return false;
  const { type, normalizers, pattern, content } = normalizer;
  if (type === 'Sequence') {
    return Array.isArray(normalizers) && normalizers.length === 1 && replacesSpaces(normalizers[0]);
  }
  if (type !== 'Replace' || content !== '▁' || !isJsonObject(pattern)) return false;
  const { String: replaced } = pattern;
  return replaced === ' ';
}

function checkNoGaps({ file }: ConfigReader, { tokens }: TokenTable): void {
  const gap = tokens.indexOf(undefined);
  if (gap < 0) return;
  const why = `there are ids up to ${tokens.length - 1} but no id ${gap}`;
  throw new FaultError(tokenizerFaults.tokenIds, { file, why });
}

/** llama.cpp aborts on a byte that has no token. */
function checkBytes(tokenizer: ConfigReader, base: ReadonlyMap<string, number>): void {
  for (let byte = 0; byte < 256; byte++) {
    const text = `<0x${byte.toString(16).toUpperCase().padStart(2, '0')}>`;
    if (base.has(text)) continue;
    throw new FaultError(tokenizerFaults.byteTokens, { file: tokenizer.file, why: text });
  }
}

const byteText = /^<0x[0-9A-Fa-f]{2}>$/;

/** The first rule that fits a token gives its type. */
function typesOf(
  { tokens, base }: TokenTable,
  rows: number,
  special: ReadonlySet<string>,
  userDefined: ReadonlySet<string>,
): number[] {
  const types = tokens.map((text = '', id) => {
    if (userDefined.has(text)) return tokenTypes.userDefined;
    if (byteText.test(text)) return tokenTypes.byte;
    if (special.has(text)) return tokenTypes.control;
    return id >= base.size ? addedType(text, special) : tokenTypes.normal;
  });
  const unused = new Array<number>(rows - tokens.length).fill(tokenTypes.unused);
  return [...types, ...unused];
}

/** The tokens that generation_config.json forbids a model to generate. */
export function suppressedTokens({ generationConfig }: Checkpoint, rows: number): KeyValue[] {
  const config = new ConfigReader('generation_config.json', generationConfig ?? {});
  if (!config.has('suppress_tokens')) return [];
  const ids = config.integers('suppress_tokens', { min: 0, max: rows - 1, lengthMax: rows });
  return [i32s('tokenizer.ggml.suppress_tokens', ids)];
}
