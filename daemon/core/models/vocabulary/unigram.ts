/**
 * Builds the keys of a Unigram vocabulary, such as XLM-RoBERTa's.
 *
 *   tokenizer.json, and sentencepiece.bpe.model if it has the same tokens ──▶ describeUnigram
 */

import { ConfigReader, isJsonObject, isList } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import {
  type Piece,
  type PieceNormalizer,
  parsePieceModel,
  UNIGRAM_MODEL,
} from '../../checkpoint/sentencepiece-model.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { bool, f32s, i32s, str, strings, u8s } from '../key-values.ts';
import { quoted } from '../quoted.ts';
import { stepsOf } from './pre-tokenizer.ts';
import {
  addedType,
  readTokens,
  refuseTokenizer,
  type TokenTable,
  tokenTypes,
} from './token-table.ts';

interface Vocabulary {
  /** One for each row of the embedding. */
  readonly pieces: readonly Piece[];
  readonly normalizer: PieceNormalizer;
}

/** @throws FaultError QD-2228, QD-2401 to QD-2403; QD-2206 for single values */
export function describeUnigram(
  tokenizer: ConfigReader,
  config: ConfigReader,
  rows: number,
  pieceModel: Uint8Array | undefined,
): { readonly keys: KeyValue[]; readonly table: TokenTable } {
  const model = tokenizer.object('model');
  if (model.boolean('byte_fallback', { default: false }))
    refuseTokenizer('model.byte_fallback', 'it must be false');
  const scored = readScoredTokens(model);
  const vocab = Object.fromEntries(scored.map(({ text }, id) => [text, id]));
  const table = readTokens(
    new ConfigReader(tokenizer.file, { ...tokenizer.values, model: { vocab } }),
    config,
    rows,
  );
  const unknown = model.integer('unk_id', { min: 0, max: rows - 1 });
  const listed = Array.from({ length: rows }, (_, id): Piece => {
    const text = table.tokens[id];
    if (text === undefined) return filler(id);
    const type = table.added.has(text) ? addedType(text, table.special) : tokenTypes.normal;
    return {
      text,
      score: scored[id]?.score ?? 0,
      type: id === unknown ? tokenTypes.unknown : type,
    };
  });
  const own = { pieces: listed, normalizer: readNormalizer(tokenizer) };
  const { pieces, normalizer } = (pieceModel && readPieceModel(pieceModel, listed)) ?? own;
  const keys = [
    str('tokenizer.ggml.model', 't5'),
    str('tokenizer.ggml.pre', 'default'),
    strings(
      'tokenizer.ggml.tokens',
      pieces.map(({ text }) => text),
    ),
    f32s(
      'tokenizer.ggml.scores',
      pieces.map(({ score }) => score),
    ),
    i32s(
      'tokenizer.ggml.token_type',
      pieces.map(({ type }) => type),
    ),
    bool('tokenizer.ggml.add_space_prefix', normalizer.addsSpace),
    bool('tokenizer.ggml.remove_extra_whitespaces', normalizer.collapsesSpaces),
    ...(normalizer.charsMap.length > 0
      ? [u8s('tokenizer.ggml.precompiled_charsmap', normalizer.charsMap)]
      : []),
  ];
  return { keys, table };
}

function filler(number: number): Piece {
  return { text: `[PAD${number}]`, score: -10_000, type: tokenTypes.unused };
}

function readScoredTokens(model: ConfigReader): Omit<Piece, 'type'>[] {
  const { vocab = null } = model.values;
  if (!isList(vocab)) return model.wrong('vocab', 'it must be a list');
  return vocab.map((entry, id) => {
    const [text, score] = isList(entry) ? entry : [];
    if (typeof text === 'string' && typeof score === 'number') return { text, score };
    return model.wrong(`vocab[${id}]`, 'it must be a token and its score');
  });
}

// XLM-RoBERTa has four special tokens in place of SentencePiece's three, so its ids are one higher.
const SPECIAL_TOKENS = 4;

/** Undefined if a fine-tune has added or removed tokens, which only tokenizer.json records. */
function readPieceModel(bytes: Uint8Array, listed: readonly Piece[]): Vocabulary | undefined {
  const { pieces: stored, normalizer } = parsePieceModel(UNIGRAM_MODEL, bytes);
  const pieces = listed.map((piece, id) =>
    id < SPECIAL_TOKENS ? piece : (stored[id - 1] ?? filler(id - 1)),
  );
  const isSame = listed.every(({ text, type }, id) =>
    id <= stored.length
      ? text === pieces[id]?.text
      : text === '<mask>' || type === tokenTypes.unused,
  );
  return isSame ? { pieces, normalizer } : undefined;
}

function readNormalizer({ values }: ConfigReader): PieceNormalizer {
  const steps = [
    ...stepsOf(values['normalizer'], 'normalizers'),
    ...stepsOf(values['pre_tokenizer'], 'pretokenizers'),
  ];
  const findStep = (wanted: string) => steps.find(({ type }) => type === wanted);
  const other = steps.find(
    (step) =>
      !collapsesSpaces(step) &&
      !['Precompiled', 'Strip', 'Metaspace'].includes(String(step['type'])),
  );
  if (other !== undefined) {
    refuseTokenizer(
      'normalizer',
      `llama.cpp has no step ${quoted(String(other['type']))} for Unigram`,
    );
  }
  const metaspace =
    findStep('Metaspace') ?? refuseTokenizer('pre_tokenizer', 'it must be Metaspace');
  const charsMap = findStep('Precompiled')?.['precompiled_charsmap'];
  return {
    charsMap: Buffer.from(typeof charsMap === 'string' ? charsMap : '', 'base64'),
    addsSpace: metaspace['prepend_scheme'] !== 'never' && metaspace['add_prefix_space'] !== false,
    collapsesSpaces: steps.some(collapsesSpaces),
  };
}

function collapsesSpaces({ type, pattern }: JsonObject): boolean {
  return (
    type === 'WhitespaceSplit' ||
    (type === 'Replace' && isJsonObject(pattern) && pattern['Regex'] === ' {2,}')
  );
}
