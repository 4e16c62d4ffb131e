/**
 * Builds tokenizer.json from Kimi's tiktoken.model.
 *
 *   lines of a token in base64 and its rank ──▶ ofTiktoken ──▶ tokenizer.json
 *
 * The file has no merges. That of a token is the two parts that remain when its bytes are merged by lower ranks.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { isJsonObject } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import { tokenizerFaults } from '../faults.ts';
import { stepsOfRule } from './pre-tokenizer.ts';
import { printableByte } from './token-table.ts';

export const TIKTOKEN = 'tiktoken.model';
// Kimi's has 2.8 MB.
export const TIKTOKEN_BYTES_MAX: number = 2 ** 23;
// Up to 510 bytes of a token: finding its merge takes quadratic time.
const LINE = /^([A-Za-z0-9+/=]{4,680}) (\d{1,7})$/;
/** They follow the ranks. */
const SPECIAL_TOKENS = 256;

/** @throws FaultError QD-2401 if a line is not a token with the next rank */
export function ofTiktoken(text: string, tokenizerConfig: JsonObject): JsonObject {
  const tokens = text.trimEnd().split(/\r?\n/).map(readToken);
  const ranks = new Map(tokens.map((token, rank) => [token, rank]));
  if (ranks.size < tokens.length) refuse('a token has two ranks');
  const { added_tokens_decoder: listed } = tokenizerConfig;
  const added = Array.from({ length: SPECIAL_TOKENS }, (_, index) => {
    const id = tokens.length + index;
    const token = isJsonObject(listed) ? listed[id] : undefined;
    const content = isJsonObject(token) ? token['content'] : undefined;
    return { id, content: content ?? `<|reserved_token_${id}|>`, special: true };
  });
  const { wholeWords, ...steps } = stepsOfRule('kimi-k2');
  const merges = tokens.flatMap((token, rank) => mergeOf(token, rank, ranks) ?? []);
  return {
    model: { type: 'BPE', vocab: Object.fromEntries(ranks), merges, ignore_merges: wholeWords },
    added_tokens: added,
    ...steps,
  };
}

function readToken(line: string, index: number): string {
  const [, encoded = '', rank] = LINE.exec(line) ?? [];
  const isBase64 = encoded.length % 4 === 0 && /^[^=]+={0,2}$/.test(encoded);
  if (!isBase64 || Number(rank) !== index) {
    refuse(`line ${index + 1} is not a token in base64 with the rank ${index}`);
  }
  return Array.from(atob(encoded), (byte) => printableByte(byte.charCodeAt(0))).join('');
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
