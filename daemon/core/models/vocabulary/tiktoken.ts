/**
 * Builds tokenizer.json from the tiktoken.model of Kimi or Qwen4.
 *
 *   lines of a token in base64 and its rank ──▶ ofTiktoken ──▶ tokenizer.json
 *
 * The file has no merges. That of a token is the two parts that remain when its bytes are merged by lower ranks.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { isJsonObject } from '../../checkpoint/config.ts';
import type { Json, JsonObject } from '../../checkpoint/json.ts';
import { tokenizerFaults } from '../faults.ts';
import { stepsOfRule } from './pre-tokenizer.ts';
import { printableByte } from './token-table.ts';

export const TIKTOKEN = 'tiktoken.model';
// Kimi's has 2.8 MB for 163,584 tokens, and Qwen4's has half as many tokens again.
export const TIKTOKEN_BYTES_MAX: number = 2 ** 23;
// In base64, for 510 bytes: finding the merge of a token takes quadratic time.
const TOKEN_LENGTH_MAX = 680;
const BASE64 = /^[A-Za-z0-9+/]+={0,2}$/;
const LINE = /^(\S+) (\d{1,7})$/;
/** They follow the ranks. */
const KIMI_SPECIAL_TOKENS = 256;

/**
 * @param rule the file does not say how text is split into words
 * @param added the entries of `added_tokens`, given the number of ranks
 * @throws FaultError QD-2401 if a line is not a token with the next rank
 */
export function ofTiktoken(
  text: string,
  rule: string,
  added: (ranks: number) => readonly Json[],
): JsonObject {
  const tokens = text.trimEnd().split(/\r?\n/).map(readToken);
  const ranks = new Map(tokens.map((token, rank) => [token, rank]));
  if (ranks.size < tokens.length) refuse('a token has two ranks');
  const { wholeWords, ...steps } = stepsOfRule(rule);
  const merges = tokens.flatMap((token, rank) => mergeOf(token, rank, ranks) ?? []);
  return {
    model: { type: 'BPE', vocab: Object.fromEntries(ranks), merges, ignore_merges: wholeWords },
    added_tokens: added(tokens.length),
    ...steps,
  };
}

/** Kimi's tokenizer names the places that its config does not list, and treats all as special. */
export function kimiSpecialTokens(tokenizerConfig: JsonObject, firstId: number): Json[] {
  const { added_tokens_decoder: listed } = tokenizerConfig;
  return Array.from({ length: KIMI_SPECIAL_TOKENS }, (_, index) => {
    const id = firstId + index;
    const token = isJsonObject(listed) ? listed[id] : undefined;
    const content = isJsonObject(token) ? token['content'] : undefined;
    return { id, content: content ?? `<|reserved_token_${id}|>`, special: true };
  });
}

/** A token as a byte-level vocabulary spells it; undefined if it is not base64, or too long. */
export function decodeToken(encoded: string): string | undefined {
  const { length } = encoded;
  if (length > TOKEN_LENGTH_MAX || length % 4 !== 0 || !BASE64.test(encoded)) return undefined;
  return Array.from(atob(encoded), (byte) => printableByte(byte.charCodeAt(0))).join('');
}

function readToken(line: string, index: number): string {
  const [, encoded = '', rank] = LINE.exec(line) ?? [];
  const token = Number(rank) === index ? decodeToken(encoded) : undefined;
  return token ?? refuse(`line ${index + 1} is not a token in base64 with the rank ${index}`);
}

function mergeOf(token: string, own: number, ranks: ReadonlyMap<string, number>) {
  const parts = [...token];
  const rankAt = (at: number): number => ranks.get(`${parts[at]}${parts[at + 1]}`) ?? own;
  const pairs = parts.slice(1).map((_, at) => rankAt(at));
  for (let least = Math.min(...pairs); least < own; least = Math.min(...pairs)) {
    const at = pairs.indexOf(least);
    parts.splice(at, 2, `${parts[at]}${parts[at + 1]}`);
    pairs.splice(at, 1);
    if (at > 0) pairs[at - 1] = rankAt(at - 1);
    if (at < pairs.length) pairs[at] = rankAt(at);
  }
  return parts.length === 2 ? parts.join(' ') : undefined;
}

function refuse(why: string): never {
  throw new FaultError(tokenizerFaults.tokenizerKind, { file: TIKTOKEN, why });
}
