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
import { byteTokens, cacheByWord, joinPairs } from './join-pairs.ts';
import { SplitPoints } from './split-points.ts';
import type { Words } from './words.ts';

export class SentencePiece implements Words {
  readonly #ids: ReadonlyMap<string, number>;
  readonly #scores: readonly number[];
  readonly #splitPoints: SplitPoints;
  readonly #word = cacheByWord((word) => this.#merge(word));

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
    for (let start = 0; start < run.length;) {
      const end = this.#splitPoints.next(run, start + 1);
      for (const id of this.#word(run.slice(start, end))) ids.push(id);
      start = end;
    }
  }

  #merge(word: string): readonly number[] {
    const parts = joinPairs(word, (left, right) => {
      const id = this.#ids.get(left + right);
      return id === undefined ? undefined : (this.#scores[id] ?? 0);
    });
    return parts.flatMap((part) => this.#ids.get(part) ?? this.#bytes(part));
  }

  #bytes(character: string): number[] {
    return byteTokens(character).flatMap(
      (name) => this.#ids.get(name) ?? this.#ids.get('<unk>') ?? [],
    );
  }
}
