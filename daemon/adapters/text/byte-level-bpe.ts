/**
 * Tokenizes the text between special tokens, for byte-level BPE vocabularies (llama.cpp's kind gpt2).
 *
 *   text ──▶ pre-tokenizers.ts ──▶ words ──▶ merged bytes ──▶ ids
 */

import { type Merge, RUN_CHARACTERS_MAX, refuseLongRun } from './join-pairs.ts';
import { type PreTokenizer, splitPoints } from './pre-tokenizers.ts';
import { SplitPoints } from './split-points.ts';
import type { Words } from './words.ts';

export class ByteLevelBpe implements Words {
  readonly #word: RegExp;
  readonly #first: RegExp | undefined;
  /** Split points that are not inside a special token. */
  readonly #splitPoints: SplitPoints;
  readonly #merge: Merge;

  /** @param specials the texts of tokens that were cut out before */
  constructor(merge: Merge, { word, first }: PreTokenizer, specials: readonly string[]) {
    this.#word = word;
    this.#first = first;
    this.#splitPoints = new SplitPoints([], specials);
    this.#merge = merge;
  }

  nextSplitPoint(text: string, from: number): number {
    splitPoints.lastIndex = from;
    for (let found = splitPoints.exec(text); found !== null; found = splitPoints.exec(text)) {
      if (this.#splitPoints.next(text, found.index) === found.index) return found.index;
    }
    return text.length;
  }

  encode(text: string, ids: number[]): void {
    // The expression itself has to search all of it.
    refuseLongRun(text, 2 * RUN_CHARACTERS_MAX);
    for (const part of this.#first === undefined ? [text] : text.split(this.#first)) {
      for (const word of part.match(this.#word) ?? []) {
        for (const id of this.#merge(word)) ids.push(id);
      }
    }
  }
}
