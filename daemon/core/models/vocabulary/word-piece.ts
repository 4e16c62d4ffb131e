/** Builds the keys of a WordPiece vocabulary. It marks the continuation of a word with ##, and llama.cpp the start with ▁. */

import type { ConfigReader } from '../../checkpoint/config.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { bool, i32s, str, strings } from '../key-values.ts';
import { refuseTokenizer, type TokenTable, tokenTypes } from './token-table.ts';

/** @throws FaultError QD-2401 if llama.cpp would split texts differently */
export function wordPieceKeys(
  tokenizer: ConfigReader,
  table: TokenTable,
  rows: number,
): KeyValue[] {
  if (tokenizer.object('model').string('continuing_subword_prefix', { default: '##' }) !== '##') {
    refuseTokenizer('model.continuing_subword_prefix', 'it must be ##');
  }
  requireStep(tokenizer, 'pre_tokenizer', 'BertPreTokenizer');
  const normalizer = requireStep(tokenizer, 'normalizer', 'BertNormalizer');
  const lowercases = normalizer.boolean('lowercase', { default: true });
  const tokens = Array.from({ length: rows }, (_, id) => convertToken(table, id, lowercases));
  return [
    str('tokenizer.ggml.model', 'bert'),
    // It has no effect on WordPiece; llama.cpp's converter gives BERT's vocabulary this name.
    str('tokenizer.ggml.pre', 'jina-v2-en'),
    strings(
      'tokenizer.ggml.tokens',
      tokens.map(({ text }) => text),
    ),
    i32s(
      'tokenizer.ggml.token_type',
      tokens.map(({ type }) => type),
    ),
    bool('tokenizer.ggml.normalizer.lowercase', lowercases),
    ...(normalizer.has('strip_accents')
      ? [bool('tokenizer.ggml.normalizer.strip_accents', normalizer.boolean('strip_accents'))]
      : []),
  ];
}

function requireStep(tokenizer: ConfigReader, key: string, type: string): ConfigReader {
  if (tokenizer.has(key) && tokenizer.object(key).string('type') === type)
    return tokenizer.object(key);
  return refuseTokenizer(key, `it must be ${type}`);
}

function convertToken({ tokens, base, special }: TokenTable, id: number, lowercases: boolean) {
  const text = tokens[id];
  if (text === undefined) return { text: `▁[PAD${id}]`, type: tokenTypes.unused };
  if (special.has(text)) return { text, type: tokenTypes.control };
  if (base.has(text))
    return { text: text.startsWith('##') ? text.slice(2) : `▁${text}`, type: tokenTypes.normal };
  // This covers lowercase ASCII words; added-words.ts corrects the others.
  const isWord = (lowercases && /^[a-z\d]+$/.test(text)) || base.has(`##${text}`);
  return { text: isWord ? `▁${text}` : text, type: tokenTypes.userDefined };
}
