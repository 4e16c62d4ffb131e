/**
 * Builds the `tokenizer.*` keys for SentencePiece vocabularies, such as those of Llama 2 and Mistral 7B.
 *
 *   tokenizer.json, tokenizer.model where there is one ──▶ describeSentencePiece ──▶ `tokenizer.*` keys
 *
 * A space is written ▁, a byte without a token <0xHH>, and neighbours are merged by the score of what
 * they become. tokenizer.model has the scores. Without it they follow from the order of the merges, so
 * that llama.cpp merges as the checkpoint's own tokenizer does.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { Json, JsonObject } from '../../checkpoint/json.ts';
import { type Piece, parsePieceModel } from '../../checkpoint/sentencepiece-model.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { tokenizerFaults } from '../faults.ts';
import { bool, f32s, i32s, str, strings } from '../key-values.ts';
import { readFrame, separatorKeys } from './bos-eos.ts';
import { templateKeys } from './chat-template.ts';
import { specialIds } from './special-tokens.ts';
import {
  addedType,
  paddedTokens,
  readMerges,
  readTokens,
  type TokenTable,
  tokenTypes,
} from './token-table.ts';

/** Of tokens that no merge makes. */
const ADDED_SCORE = -1000;
const PADDING_SCORE = -10_000;
const LAST_SCORE = -1e9;

/** Whether tokenizer.json is of this kind, and not byte-level. */
export function isSentencePiece({ tokenizer }: Checkpoint): boolean {
  const { model } = tokenizer;
  return isJsonObject(model) && model['byte_fallback'] === true;
}

/**
 * @param rows of the embedding table: llama.cpp needs exactly as many tokens
 * @throws FaultError QD-2228, QD-2401 to QD-2409; QD-2205 and QD-2206 for single values
 */
export function describeSentencePiece(checkpoint: Checkpoint, rows: number): KeyValue[] {
  const tokenizer = new ConfigReader('tokenizer.json', checkpoint.tokenizer);
  const config = new ConfigReader('tokenizer_config.json', checkpoint.tokenizerConfig);
  const spaces = checkKind(tokenizer);
  const table = readTokens(tokenizer, config, rows);
  const pieces = readPieces(checkpoint) ?? piecesOf(tokenizer, table);
  const listed = config.has('added_tokens_decoder') ? table.added : new Map<string, number>();
  const found = Array.from({ length: rows }, (_, id): Omit<Piece, 'text'> => {
    const text = table.tokens[id];
    if (text === undefined) return { score: PADDING_SCORE, type: tokenTypes.unused };
    const piece = listed.has(text) ? undefined : pieces.get(text);
    const { score, type } = piece ?? { score: ADDED_SCORE, type: tokenTypes.userDefined };
    return { score, type: type === tokenTypes.userDefined ? addedType(text, table.special) : type };
  });
  const types = found.map(({ type }) => type);
  const frame = readFrame(tokenizer);
  const addsBos = frame?.before ?? config.boolean('add_bos_token', { default: true });
  const deniesEos = frame?.after !== true && config.has('add_eos_token');
  // llama.cpp looks for user-defined tokens in the text before it replaces its spaces.
  const tokens = paddedTokens(table, types).map((text, id) =>
    table.added.has(text) && types[id] === tokenTypes.userDefined
      ? text.replaceAll('▁', ' ')
      : text,
  );
  return [
    ...(spaces.areAdded || config.has('add_prefix_space')
      ? []
      : [bool('tokenizer.ggml.add_space_prefix', false)]),
    str('tokenizer.ggml.model', 'llama'),
    str('tokenizer.ggml.pre', 'default'),
    strings('tokenizer.ggml.tokens', tokens),
    f32s(
      'tokenizer.ggml.scores',
      found.map(({ score }) => score),
    ),
    i32s('tokenizer.ggml.token_type', types),
    ...specialIds(checkpoint.config, config, table.added, rows, frame?.last).map(
      ({ entry }) => entry,
    ),
    bool('tokenizer.ggml.add_bos_token', addsBos),
    ...(frame?.after === true ? [bool('tokenizer.ggml.add_eos_token', true)] : []),
    ...(frame === undefined ? [] : separatorKeys(frame)),
    ...(deniesEos ? [bool('tokenizer.ggml.add_eos_token', false)] : []),
    ...templateKeys(checkpoint),
    ...(config.has('clean_up_tokenization_spaces')
      ? [bool('tokenizer.ggml.clean_spaces', config.boolean('clean_up_tokenization_spaces'))]
      : []),
    ...(spaces.scheme === undefined
      ? []
      : [str('tokenizer.ggml.metaspace.prepend_scheme', spaces.scheme)]),
  ];
}

interface Spaces {
  /** Whether a text without a space in front gets one. */
  readonly areAdded: boolean;
  /** What newer files call it. */
  readonly scheme?: string;
}

/** Rejects what a GGUF of this kind cannot express. */
function checkKind(tokenizer: ConfigReader): Spaces {
  const refuse = (key: string, why: string): never => {
    throw new FaultError(tokenizerFaults.tokenizerKind, { file: tokenizer.file, key, why });
  };
  if (tokenizer.object('model').string('type') !== 'BPE') refuse('model.type', 'it must be BPE');
  const { normalizer, pre_tokenizer: preTokenizer } = tokenizer.values;
  if (isJsonObject(preTokenizer) && !splitsAtNothing(preTokenizer, normalizer)) {
    if (preTokenizer['type'] !== 'Metaspace' || normalizer !== null) {
      refuse('pre_tokenizer', 'it must be Metaspace, without a normalizer');
    }
    const { prepend_scheme: scheme } = preTokenizer;
    const isNamed = typeof scheme === 'string';
    return { areAdded: scheme !== 'never', ...(isNamed && { scheme }) };
  }
  const steps = stepsOf(normalizer);
  const known = steps.filter((type) => type === 'Prepend' || type === 'Replace');
  if (known.length < steps.length) refuse('normalizer', 'it must do nothing but write spaces as ▁');
  return { areAdded: steps.includes('Prepend') };
}

/** Gemma splits at spaces, after its normalizer has replaced them all. */
function splitsAtNothing({ type, pattern }: JsonObject, normalizer: Json | undefined): boolean {
  const atSpaces = type === 'Split' && isJsonObject(pattern) && pattern['String'] === ' ';
  return atSpaces && stepsOf(normalizer).includes('Replace');
}

function stepsOf(normalizer: Json | undefined): readonly (Json | undefined)[] {
  if (!isJsonObject(normalizer)) return [];
  const { type, normalizers } = normalizer;
  if (type !== 'Sequence' || !Array.isArray(normalizers)) return [type];
  return normalizers.map((step: Json) => (isJsonObject(step) ? step['type'] : undefined));
}

type Pieces = ReadonlyMap<string, Omit<Piece, 'text'>>;

/** Undefined if the checkpoint has no tokenizer.model. */
function readPieces({ pieceModel }: Checkpoint): Pieces | undefined {
  if (pieceModel === undefined) return undefined;
  const file = 'tokenizer.model';
  const { pieces, merges } = parsePieceModel(file, pieceModel);
  if (!merges) throw new FaultError(tokenizerFaults.sentencePiece, { file });
  return new Map(pieces.map((piece) => [piece.text, piece]));
}

const byteText = /^<0x[0-9A-F]{2}>$/;

/** A piece that more than one merge makes has the score of the first. */
function piecesOf(tokenizer: ConfigReader, { base, special, added }: TokenTable): Pieces {
  const scores = new Map<string, number>();
  for (const [rank, merge] of readMerges(tokenizer, base).entries()) {
    const text = merge.replace(' ', '');
    if (!scores.has(text)) scores.set(text, -rank);
  }
  const unknown = tokenizer.object('model').string('unk_token', { default: '<unk>' });
  const typeOf = (text: string): number => {
    if (text === unknown) return tokenTypes.unknown;
    if (special.has(text)) return tokenTypes.control;
    if (byteText.test(text)) return tokenTypes.byte;
    return added.has(text) ? tokenTypes.userDefined : tokenTypes.normal;
  };
  return new Map(
    [...base.keys()].map((text) => {
      const type = typeOf(text);
      const score = type === tokenTypes.normal ? (scores.get(text) ?? LAST_SCORE) : 0;
      return [text, { score, type }];
    }),
  );
}
