/**
 * Builds the `tokenizer.*` keys of BERT and its descendants, which put a CLS token before a text and a SEP token after it.
 *
 *   tokenizer.json ──▶ word-piece.ts, unigram.ts or byte-level.ts ──▶ their keys + the special tokens
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader, isJsonObject, isList } from '../../checkpoint/config.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { bool, u32 } from '../key-values.ts';
import { byteLevelTokenKeys } from './byte-level.ts';
import { preTokenizerOf, ruleInFile, stepsOf } from './pre-tokenizer.ts';
import { specialIds } from './special-tokens.ts';
import { readTokens, refuseTokenizer, type TokenTable } from './token-table.ts';
import { describeUnigram } from './unigram.ts';
import { wordPieceKeys } from './word-piece.ts';

/** The tokenizer decides, not the model's class: some BERTs have XLM-RoBERTa's vocabulary. */
export function describeBertVocabulary(
  checkpoint: Checkpoint,
  { vocabulary: rows, tokenTypeCount }: Readonly<Record<'vocabulary' | 'tokenTypeCount', number>>,
): KeyValue[] {
  const { tokenizer, config } = openFiles(checkpoint);
  const model = tokenizer.object('model');
  // Early files do not state their type.
  const apparent = model.has('unk_id') ? 'Unigram' : model.has('merges') ? 'BPE' : 'WordPiece';
  const type = model.string('type', { default: apparent });
  const typeCount = u32('tokenizer.ggml.token_type_count', tokenTypeCount);
  if (type === 'Unigram') {
    const { keys, table } = describeUnigram(tokenizer, config, rows, checkpoint.unigramModel);
    return [typeCount, ...keys, ...specialKeys(checkpoint, table, rows)];
  }
  if (type !== 'WordPiece') refuseTokenizer('model.type', 'it must be WordPiece or Unigram');
  const table = readTokens(tokenizer, config, rows);
  return [
    typeCount,
    ...wordPieceKeys(tokenizer, table, rows),
    ...specialKeys(checkpoint, table, rows),
  ];
}

export function describeModernBertVocabulary(
  checkpoint: Checkpoint,
  rows: number,
  preTokenizer: string | undefined,
): KeyValue[] {
  const { tokenizer, config } = openFiles(checkpoint);
  const model = tokenizer.object('model');
  if (model.string('type') !== 'BPE' || model.boolean('byte_fallback', { default: false })) {
    refuseTokenizer('model', 'ModernBERT is supported only with byte-level BPE');
  }
  // ModernBERT has GPT-2's rule, after a normalizer that llama.cpp skips.
  const isNfc = stepsOf(tokenizer.values['normalizer'], 'normalizers').every(
    ({ type }) => type === 'NFC',
  );
  const plain = new ConfigReader(tokenizer.file, { ...tokenizer.values, normalizer: null });
  const isUsual = isNfc && ruleInFile(plain) === 'gpt-2';
  const rule = preTokenizer ?? (isUsual ? 'modern-bert' : preTokenizerOf(tokenizer, undefined));
  const table = readTokens(tokenizer, config, rows);
  return [
    ...byteLevelTokenKeys(tokenizer, table, rows, rule),
    ...specialKeys(checkpoint, table, rows),
  ];
}

function openFiles({ tokenizer, tokenizerConfig }: Checkpoint) {
  return {
    tokenizer: new ConfigReader('tokenizer.json', tokenizer),
    config: new ConfigReader('tokenizer_config.json', tokenizerConfig),
  };
}

function specialKeys(
  checkpoint: Checkpoint,
  { base, added }: TokenTable,
  rows: number,
): KeyValue[] {
  const { tokenizer, config } = openFiles(checkpoint);
  const { first, last, hasTwoSeparators } = readTemplate(tokenizer);
  const ids = new Map([...base, ...added]);
  if (!ids.has(first) || !ids.has(last)) {
    refuseTokenizer(
      'post_processor',
      'it must put one token of the vocabulary before a text, and one after it',
    );
  }
  // Early files leave the names to the tokenizer's class.
  const findUsual = (name: string): string =>
    ids.has(`<${name}>`) ? `<${name}>` : `[${name.toUpperCase()}]`;
  const named = new ConfigReader(config.file, {
    unk_token: findUsual('unk'),
    pad_token: findUsual('pad'),
    mask_token: findUsual('mask'),
    ...config.values,
    bos_token: first,
    eos_token: last,
    sep_token: last,
    cls_token: null,
  });
  return [
    ...specialIds({}, named, ids, rows).map(({ entry }) => entry),
    bool('tokenizer.ggml.add_bos_token', true),
    bool('tokenizer.ggml.add_eos_token', true),
    bool('tokenizer.ggml.add_sep_token', hasTwoSeparators),
  ];
}

interface Template {
  /** The tokens around a text; empty if the post-processor has another form. */
  readonly first: string;
  readonly last: string;
  /** Whether two separators stand between a query and a document. */
  readonly hasTwoSeparators: boolean;
}

function readTemplate(tokenizer: ConfigReader): Template {
  const steps = stepsOf(tokenizer.values['post_processor'], 'processors');
  const {
    type,
    cls = [],
    sep = [],
    single = [],
    pair = [],
  } = steps.find((step) => step['type'] !== 'ByteLevel') ?? {};
  if (type === 'BertProcessing' || type === 'RobertaProcessing') {
    const [first = '', last = ''] = [cls, sep].map((token) =>
      isList(token) ? String(token[0]) : '',
    );
    return { first, last, hasTwoSeparators: type === 'RobertaProcessing' };
  }
  const entries = isList(single) && single.length === 3 ? single : [];
  const [first = '', , last = ''] = entries.map((entry) => {
    const token = isJsonObject(entry) ? entry['SpecialToken'] : undefined;
    return isJsonObject(token) ? String(token['id']) : '';
  });
  // Such a pair is: CLS, query, SEP, SEP, document, SEP.
  return { first, last, hasTwoSeparators: isList(pair) && pair.length === 6 };
}
