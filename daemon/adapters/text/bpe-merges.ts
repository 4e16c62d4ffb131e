/**
 * Applies BPE merges to one word.
 *
 *   tokens + merges ──▶ openMerger ──▶ merge(word) ──▶ ids
 *
 * Results are cached by word.
 */

import { byteTokens, cacheByWord, joinPairs, type Merge } from './join-pairs.ts';

// Tokens or merges that are entered between two pauses, in a few milliseconds.
const ENTRIES_AT_A_TIME = 8192;

const BYTE_NAMES = nameBytes();

interface MergerOptions {
  readonly tokens: readonly string[];
  readonly merges: readonly string[];
  /** Whether it merges the characters of a word, or its bytes under their printable names. */
  readonly of: 'characters' | 'bytes';
  /** Whether a word that is a token becomes that token, whatever the merges say. */
  readonly wholeWords: boolean;
}

/** @returns a function that throws FaultError QD-8431 if a word is too long */
export function* openMerger({
  tokens,
  merges,
  of,
  wholeWords,
}: MergerOptions): Generator<void, Merge> {
  const ids = yield* indexing(tokens);
  const ranks = yield* indexing(merges);
  const scoreOf = (left: string, right: string): number | undefined => {
    const rank = ranks.get(`${left} ${right}`);
    return rank === undefined ? undefined : -rank;
  };
  // A character without a token becomes the tokens of its bytes. A byte without a token is dropped.
  const idsOf = (part: string): number | number[] =>
    ids.get(part) ??
    (of === 'bytes' ? [] : byteTokens(part).flatMap((name) => ids.get(name) ?? []));
  return cacheByWord((word) => {
    const symbols =
      of === 'bytes' ? Array.from(Buffer.from(word), (byte) => BYTE_NAMES[byte] ?? '') : [...word];
    const whole = wholeWords ? ids.get(symbols.join('')) : undefined;
    return whole === undefined ? joinPairs(symbols, scoreOf).flatMap(idsOf) : [whole];
  });
}

/** The position of each text. It yields now and then, since a large vocabulary takes long. */
function* indexing(texts: readonly string[]): Generator<void, Map<string, number>> {
  const positions = new Map<string, number>();
  for (const [position, text] of texts.entries()) {
    positions.set(text, position);
    if (position % ENTRIES_AT_A_TIME === 0) yield;
  }
  return positions;
}

/** GPT-2's names: a visible Latin-1 character stands for itself, and the other bytes count up from U+0100. */
function nameBytes(): string[] {
  let unused = 0x100;
  return Array.from({ length: 256 }, (_, byte) => {
    const character = String.fromCharCode(byte);
    return /[!-~\xa1-\xac\xae-\xff]/.test(character) ? character : String.fromCharCode(unused++);
  });
}

/** The two parts of a merge, which its first space divides, unless that is the first character. */
export function mergeParts(merge: string): readonly [string, string] {
  const at = merge.indexOf(' ', 1);
  return [merge.slice(0, at), merge.slice(at + 1)];
}
