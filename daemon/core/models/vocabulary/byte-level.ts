/**
 * Builds the `tokenizer.*` keys for byte-level BPE vocabularies.
 *
 *   Checkpoint + embedding rows ──▶ describeByteLevel ──▶ `tokenizer.*` keys
 *
 * Bytes are written as printable characters (a space is Ġ), in tokenizer.json and in a GGUF. The keys
 * have the order of llama.cpp's own converter. Read next: pre-tokenizer.ts, token-table.ts.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { tokenizerFaults } from '../faults.ts';
import { bool, i32s, str, strings } from '../key-values.ts';
import { type Frame, readFrame, separatorKeys } from './bos-eos.ts';
import { templateKeys } from './chat-template.ts';
import { preTokenizerOf } from './pre-tokenizer.ts';
import { specialIds } from './special-tokens.ts';
import {
  addedType,
  paddedTokens,
  readMerges,
  readTokens,
  type TokenTable,
  tokenTypes,
} from './token-table.ts';

/**
 * @param rows of the embedding table: llama.cpp needs exactly as many tokens
 * @param preTokenizer the rule's name from the user, if quantd does not know the rule
 * @throws FaultError QD-2401 to QD-2408; QD-2205 and QD-2206 for single values
 */
export function describeByteLevel(
  checkpoint: Checkpoint,
  rows: number,
  preTokenizer: string | undefined,
): KeyValue[] {
  const tokenizer = new ConfigReader('tokenizer.json', checkpoint.tokenizer);
  const config = new ConfigReader('tokenizer_config.json', checkpoint.tokenizerConfig);
  checkKind(tokenizer);
  const table = readTokens(tokenizer, config, rows);
  const frame = readFrame(tokenizer);
  const ids = specialIds(checkpoint.config, config, table.added, rows, frame?.last);
  return [
    ...byteLevelTokenKeys(tokenizer, table, rows, preTokenizerOf(tokenizer, preTokenizer)),
    ...ids.filter(({ isNamed }) => isNamed).map(({ entry }) => entry),
    ...ids.filter(({ isNamed }) => !isNamed).map(({ entry }) => entry),
    ...(frame === undefined ? [] : frameKeys(frame)),
    ...templateKeys(checkpoint),
    ...(normalizesNfc(tokenizer) ? [bool('tokenizer.ggml.normalizer.nfc', true)] : []),
    ...flag(config, 'clean_up_tokenization_spaces', 'tokenizer.ggml.clean_spaces'),
    // Without the key llama.cpp uses the rule's own default, which is true for some.
    ...(frame === undefined
      ? [bool('tokenizer.ggml.add_bos_token', config.boolean('add_bos_token', { default: false }))]
      : []),
  ];
}

export function byteLevelTokenKeys(
  tokenizer: ConfigReader,
  table: TokenTable,
  rows: number,
  rule: string,
): KeyValue[] {
  const types = typesOf(table, rows);
  return [
    str('tokenizer.ggml.model', 'gpt2'),
    str('tokenizer.ggml.pre', rule),
    strings('tokenizer.ggml.tokens', paddedTokens(table, types)),
    i32s('tokenizer.ggml.token_type', types),
    strings('tokenizer.ggml.merges', readMerges(tokenizer, table.base)),
  ];
}

/** Rejects features that a GGUF of this kind cannot express. */
function checkKind(tokenizer: ConfigReader): void {
  const refuse = (key: string, why: string): never => {
    throw new FaultError(tokenizerFaults.tokenizerKind, { file: tokenizer.file, key, why });
  };
  const model = tokenizer.object('model');
  if (model.string('type') !== 'BPE') refuse('model.type', 'it must be BPE');
  for (const key of ['continuing_subword_prefix', 'end_of_word_suffix']) {
    if (model.string(key, { default: '' }) !== '') refuse(`model.${key}`, 'it must be empty');
  }
}

function typesOf({ tokens, added, special }: TokenTable, rows: number): number[] {
  return Array.from({ length: rows }, (_, id) => {
    const text = tokens[id];
    if (text === undefined) return tokenTypes.unused;
    if (added.get(text) !== id) return tokenTypes.normal;
    return addedType(text, special);
  });
}

function normalizesNfc({ values: { normalizer } }: ConfigReader): boolean {
  return isJsonObject(normalizer) && normalizer['type'] === 'NFC';
}

function flag(config: ConfigReader, key: string, name: string): KeyValue[] {
  return config.has(key) ? [bool(name, config.boolean(key))] : [];
}

function frameKeys(frame: Frame): KeyValue[] {
  return [
    bool('tokenizer.ggml.add_bos_token', frame.before),
    bool('tokenizer.ggml.add_eos_token', frame.after),
    ...separatorKeys(frame),
  ];
}
