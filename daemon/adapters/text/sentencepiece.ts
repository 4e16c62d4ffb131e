/**
 * Tokenizes text between special tokens, for SentencePiece (llama.cpp's kind llama).
 *
 *   text ──▶ SentencePiece.encode ──▶ ids
 *
 * Of all neighbours that form a token, those with the highest score are joined first; of equal ones the first
 * in the text. A character without a token becomes those of its bytes. There are no words: text is split where
 * no token can reach across (split-points.ts), which only saves time.
 */

import type { TextVocabulary } from '../../ports/index.ts';
import { refuseLongRun } from './bpe-merges.ts';
import { SplitPoints } from './split-points.ts';
import type { Words } from './words.ts';

// A longer word is unlikely to come again. A full cache takes about ten megabytes.
const CACHED_CHARACTERS_MAX = 64;
const CACHED_WORDS_MAX = 100_000;

export class SentencePiece implements Words {
  readonly #ids: ReadonlyMap<string, number>;
  readonly #scores: readonly number[];
  readonly #splitPoints: SplitPoints;
  readonly #cache = new Map<string, readonly number[]>();

  /** @param specials the texts of tokens that were cut out before */
  constructor({ tokens, scores = [] }: TextVocabulary, specials: readonly string[]) {
    this.#ids = new Map(tokens.map((text, id) => [text, id]));
    this.#scores = scores;
    this.#splitPoints = new SplitPoints([], [...tokens, ...specials]);
  }

  nextSplitPoint(text: string, from: number): number {
    return this.#splitPoints.next(text, from);
  }

  encode(text: string, ids: number[]): void {
    const run = text.replaceAll(' ', '▁');
    for (let start = 0; start < run.length; ) {
      const end = this.#splitPoints.next(run, start + 1);
      for (const id of this.#word(run.slice(start, end))) ids.push(id);
      start = end;
    }
  }

  #word(word: string): readonly number[] {
    const known = this.#cache.get(word);
    if (known !== undefined) return known;
    refuseLongRun(word);
    const ids = this.#merge([...word]);
    if (word.length > CACHED_CHARACTERS_MAX) return ids;
    if (this.#cache.size >= CACHED_WORDS_MAX) this.#cache.clear();
    this.#cache.set(word, ids);
    return ids;
  }

  /** @param parts the characters, each of which grows into a token or joins the one before it */
  #merge(parts: string[]): readonly number[] {
    const next = parts.map((_, at) => at + 1);
    const previous = parts.map((_, at) => at - 1);
    const pairs = new ScoredPairs();
    const consider = (left: number): void => {
      const right = next[left] ?? parts.length;
      if (left < 0 || right >= parts.length) return;
      const text = `${parts[left]}${parts[right]}`;
      const id = this.#ids.get(text);
      if (id !== undefined) pairs.add({ score: this.#scores[id] ?? 0, left, text });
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
    return parts.flatMap((part) => (part === '' ? [] : (this.#ids.get(part) ?? this.#bytes(part))));
  }

  #bytes(character: string): number[] {
    return [...Buffer.from(character)].flatMap((byte) => {
      const name = `<0x${byte.toString(16).toUpperCase().padStart(2, '0')}>`;
      return this.#ids.get(name) ?? this.#ids.get('<unk>') ?? [];
    });
  }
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
