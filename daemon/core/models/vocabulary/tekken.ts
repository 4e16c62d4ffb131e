/**
 * Builds tokenizer.json from Mistral's tekken.json, which some checkpoints have in its place.
 *
 *   special tokens + tokens in base64, by rank ──▶ ofTekken ──▶ tokenizer.json, tokenizer_config.json
 *
 * The special tokens have the first ids. The file lists more tokens than the model uses.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader, isJsonObject, isList } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import { tokenizerFaults } from '../faults.ts';
import { expressionOfRule, stepsOfRule } from './pre-tokenizer.ts';
import { decodeToken } from './tiktoken.ts';

export const TEKKEN = 'tekken.json';
// Published files have 131072 tokens, of which 1000 are special.
const TOKENS_MAX = 2 ** 20;
const SPECIAL_TOKENS_MAX = 2 ** 16;

/** For older files, which do not list theirs. */
const USUAL_SPECIAL_TOKENS = [
  ...['<unk>', '<s>', '</s>', '[INST]', '[/INST]', '[AVAILABLE_TOOLS]', '[/AVAILABLE_TOOLS]'],
  ...['[TOOL_RESULTS]', '[/TOOL_RESULTS]', '[TOOL_CALLS]', '[IMG]', '<pad>', '[IMG_BREAK]'],
  ...['[IMG_END]', '[PREFIX]', '[MIDDLE]', '[SUFFIX]', '[SYSTEM_PROMPT]', '[/SYSTEM_PROMPT]'],
  '[TOOL_CONTENT]',
];

const SETTINGS = {
  bos_token: '<s>',
  eos_token: '</s>',
  unk_token: '<unk>',
  pad_token: '<pad>',
  add_bos_token: true,
  clean_up_tokenization_spaces: false,
};

export const TEMPLATE_NOTICE = `${TEKKEN} has no chat template, and llama.cpp needs one to chat: put a chat_template.jinja into the folder, or run the model with --chat-template-file`;

/** Whether the vocabulary comes from tekken.json, given the files of a checkpoint. Any other tokenizer wins. */
export function usesTekken(files: readonly string[]): boolean {
  const others = ['tokenizer.json', 'tokenizer.model', 'tiktoken.model', 'vocab.json'];
  return files.includes(TEKKEN) && !others.some((file) => files.includes(file));
}

/** @throws FaultError QD-2408 for an unknown pattern; QD-2205 and QD-2206 for a damaged file */
export function ofTekken(
  values: JsonObject,
  tokenizerConfig: JsonObject,
): Pick<Checkpoint, 'tokenizer' | 'tokenizerConfig'> {
  const file = new ConfigReader(TEKKEN, values);
  const config = file.object('config');
  if (config.string('pattern') !== expressionOfRule('tekken')) {
    const hint = 'save the tokenizer with transformers, and put its tokenizer.json into the folder';
    throw new FaultError(tokenizerFaults.preTokenizer, {
      file: TEKKEN,
      key: 'config.pattern',
      hint,
    });
  }
  const first = config.integer('default_num_special_tokens', { min: 0, max: SPECIAL_TOKENS_MAX });
  const size = config.integer('default_vocab_size', { min: first, max: TOKENS_MAX });
  const named = file.has('special_tokens')
    ? textsByRank(file, 'special_tokens', 'token_str', first)
    : USUAL_SPECIAL_TOKENS;
  const added = Array.from({ length: first }, (_, id) => {
    return { id, content: named[id] ?? `<SPECIAL_${id}>`, special: true };
  });
  const tokens = textsByRank(file, 'vocab', 'token_bytes', size - first).map(
    (encoded, rank) =>
      decodeToken(encoded) ?? file.wrong(`vocab[${rank}]`, 'token_bytes is not a token in base64'),
  );
  const ids = new Map(tokens.map((token, rank) => [token, first + rank]));
  if (first + ids.size < size) file.wrong('vocab', `it must have ${size - first} distinct tokens`);
  const { wholeWords, ...steps } = stepsOfRule('tekken');
  const merges = tokens.flatMap((token) => mergesOf(token, ids));
  const model = { type: 'BPE', vocab: Object.fromEntries(ids), merges, ignore_merges: wholeWords };
  return {
    tokenizer: { model, added_tokens: added, ...steps },
    tokenizerConfig: { ...SETTINGS, ...tokenizerConfig },
  };
}

/** Every split of a token into two tokens, in the order in which transformers lists them. */
function mergesOf(token: string, ids: ReadonlyMap<string, number>): string[] {
  const splits: { merge: string; leftId: number }[] = [];
  for (let at = 1; at < token.length; at++) {
    const [left, right] = [token.slice(0, at), token.slice(at)];
    const leftId = ids.get(left);
    if (leftId !== undefined && ids.has(right)) splits.push({ merge: `${left} ${right}`, leftId });
  }
  return splits.sort((a, b) => a.leftId - b.leftId).map(({ merge }) => merge);
}

/** One field of the first `count` entries of a list. */
function textsByRank(file: ConfigReader, key: string, field: string, count: number): string[] {
  const list = file.values[key] ?? file.missing(key);
  if (!isList(list)) return file.wrong(key, 'it must be a list');
  return list.slice(0, count).map((entry, index) => {
    const { rank, [field]: text } = isJsonObject(entry) ? entry : {};
    if (rank === index && typeof text === 'string') return text;
    return file.wrong(`${key}[${index}]`, `it must have ${field} and the rank ${index}`);
  });
}
