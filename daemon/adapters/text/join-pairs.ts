/**
 * The loop that BPE and SentencePiece share: it joins the best pair of neighbours until no pair is left.
 *
 *   the symbols of a word ──▶ joinPairs ──▶ the texts of its tokens
 */

import { FaultError } from '../../../proto/fault.ts';
import { textFaults } from './text-faults.ts';

// Such a run takes a few hundred milliseconds, in which the daemon does nothing else.
export const RUN_CHARACTERS_MAX = 65_536;
// A longer word is unlikely to come again. A full cache takes about ten megabytes.
const CACHED_CHARACTERS_MAX = 64;
const CACHED_WORDS_MAX = 100_000;

export type Merge = (word: string) => readonly number[];

/** @returns a function that throws FaultError QD-8431 if a word is too long */
export function cacheByWord(merge: Merge): Merge {
  const cache = new Map<string, readonly number[]>();
  return (word) => {
    refuseLongRun(word);
    if (word.length > CACHED_CHARACTERS_MAX) return merge(word);
    const known = cache.get(word);
    if (known !== undefined) return known;
    const ids = merge(word);
    if (cache.size >= CACHED_WORDS_MAX) cache.clear();
    cache.set(word, ids);
    return ids;
  };
}

/** @throws FaultError QD-8431 */
export function refuseLongRun(run: string, most = RUN_CHARACTERS_MAX): void {
  if (run.length <= most) return;
  const why = `it starts with ${JSON.stringify(run.slice(0, 20))} and has ${run.length} characters, but the limit is ${most}`;
  throw new FaultError(textFaults.longRun, { why });
}

/** The names of the tokens that stand for the bytes of a text. */
export function byteTokens(text: string): string[] {
  return Array.from(
    Buffer.from(text),
    (byte) => `<0x${byte.toString(16).toUpperCase().padStart(2, '0')}>`,
  );
}

/**
 * The pair with the highest score is joined first; of equal ones the first in the word.
 * @param scoreOf is undefined for neighbours that cannot be joined
 */
export function joinPairs(
  symbols: Iterable<string>,
  scoreOf: (left: string, right: string) => number | undefined,
): string[] {
  const parts = [...symbols];
  const next = parts.map((_, at) => at + 1);
  const previous = parts.map((_, at) => at - 1);
  const pairs = new ScoredPairs();
  const consider = (left: number): void => {
    const [one, other] = [parts[left], parts[next[left] ?? parts.length]];
    if (one === undefined || other === undefined) return;
    const score = scoreOf(one, other);
    if (score !== undefined) pairs.add({ score, left, text: one + other });
  };
  for (let left = 0; left < parts.length; left++) consider(left);
  for (let pair = pairs.take(); pair !== undefined; pair = pairs.take()) {
    const { left, text } = pair;
    const right = next[left] ?? parts.length;
    // Meanwhile one of the two has been joined with another neighbour.
    if (parts[left] === '' || `${parts[left]}${parts[right] ?? ''}` !== text) continue;
    parts[left] = text;
    parts[right] = '';
    const after = next[right] ?? parts.length;
    next[left] = after;
    if (after < parts.length) previous[after] = left;
    consider(previous[left] ?? -1);
    consider(left);
  }
  return parts.filter((part) => part !== '');
}

// Neighbours that form a token, sorted by score, then by position in the text.

interface ScoredPair {
  readonly score: number;
  /** The position of the left one. */
  readonly left: number;
  /** The text of both together. */
  readonly text: string;
}

/** A binary heap. */
class ScoredPairs {
  readonly #pairs: ScoredPair[] = [];

  add(pair: ScoredPair): void {
    let at = this.#pairs.length;
    while (at > 0) {
      const above = (at - 1) >> 1;
      const parent = this.#pairs[above];
      if (parent === undefined || !isBefore(pair, parent)) break;
      this.#pairs[at] = parent;
      at = above;
    }
    this.#pairs[at] = pair;
  }

  take(): ScoredPair | undefined {
    const [first] = this.#pairs;
    const last = this.#pairs.pop();
    if (last === undefined || this.#pairs.length === 0) return first;
    let at = 0;
    for (;;) {
      const [one, other] = [this.#pairs[2 * at + 1], this.#pairs[2 * at + 2]];
      const isOther = one !== undefined && other !== undefined && isBefore(other, one);
      const below = isOther ? other : one;
      if (below === undefined || !isBefore(below, last)) break;
      this.#pairs[at] = below;
      at = 2 * at + (isOther ? 2 : 1);
    }
    this.#pairs[at] = last;
    return first;
  }
}

function isBefore(one: ScoredPair, other: ScoredPair): boolean {
  return one.score > other.score || (one.score === other.score && one.left < other.left);
}
