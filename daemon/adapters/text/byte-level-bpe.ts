/**
 * Tokenizes the text between special tokens, for byte-level BPE vocabularies (llama.cpp's kind gpt2).
 *
 *   text ──▶ pre-tokenizers.ts ──▶ words ──▶ merged bytes ──▶ ids
 */

import type { TextVocabulary } from '../../ports/index.ts';
import {
  type Merge,
  mergeParts,
  openMerger,
  RUN_CHARACTERS_MAX,
  refuseLongRun,
} from './bpe-merges.ts';
import { type PreTokenizer, seams } from './pre-tokenizers.ts';
import { TextSeams } from './split-points.ts';
import type { Words } from './words.ts';

export class ByteLevelBpe implements Words {
  readonly #word: RegExp;
  /** Split points that are not inside a special token. */
  readonly #seams: TextSeams;
  readonly #merge: Merge;

  /** @param specials the texts of tokens that were cut out before */
  constructor(
    { tokens, merges }: TextVocabulary,
    { word, wholeWords }: PreTokenizer,
    specials: readonly string[],
  ) {
    this.#word = word;
    this.#seams = new TextSeams([], specials);
    this.#merge = openMerger({ tokens, merges: merges.map(mergeParts), of: 'bytes', wholeWords });
  }

  seam(text: string, from: number): number {
    seams.lastIndex = from;
    for (let found = seams.exec(text); found !== null; found = seams.exec(text)) {
      if (this.#seams.next(text, found.index) === found.index) return found.index;
    }
    return text.length;
  }

  encode(text: string, ids: number[]): void {
    // The expression itself has to search all of it.
    refuseLongRun(text, 2 * RUN_CHARACTERS_MAX);
    for (const word of text.match(this.#word) ?? []) {
      for (const id of this.#merge(word)) ids.push(id);
    }
  }
}
