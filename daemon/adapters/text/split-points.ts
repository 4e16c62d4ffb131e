/**
 * Finds the positions where a text can be split without changing a token.
 *
 *   merges + special tokens ──▶ SplitPoints ──▶ next(text, from) ──▶ a position
 *
 * A merge joins two neighbours, so the characters at its seam are neighbours in its result.
 * Two characters that are neighbours in no merge and no special token can never be in
 * one token, so both sides can be tokenized separately. Line breaks are the
 * exception: a group of them is looked up whole. So texts of any vocabulary can be cut into short
 * sections without changing the result, and the tokens of a known section come from a cache.
 */

import { mergeParts } from './bpe-merges.ts';

// Below this a table is used, above it a set.
const TABLE_SIZE = 128;
// The number of Unicode code points.
const CHARACTERS = 0x11_0000;
const SPACE = 0x20;
/** The form of a space in a vocabulary; both count as the same. */
const WRITTEN_SPACE = 0x2581;

export class SplitPoints {
  readonly #table = new Uint8Array(TABLE_SIZE * TABLE_SIZE);
  readonly #rest = new Set<number>();

  constructor(merges: readonly string[], specials: readonly string[]) {
    for (const merge of merges) {
      const [left, right] = mergeParts(merge);
      this.#join(lastCharacter(left), firstCharacter(right));
    }
    for (const text of specials) {
      const characters = [...text].map(firstCharacter);
      for (const [index, character] of characters.slice(1).entries()) {
        this.#join(characters[index] ?? 0, character);
      }
    }
    this.#join(firstCharacter('\n'), firstCharacter('\n'));
  }

  /** The first split point at or after `from` (which is above 0); the end of the text if there is none. */
  next(text: string, from: number): number {
    let at = from;
    while (at < text.length && !this.#isSplitPoint(text, at)) at++;
    return Math.min(at, text.length);
  }

  #isSplitPoint(text: string, at: number): boolean {
    const unit = text.charCodeAt(at);
    // Between the two UTF-16 units of one character.
    if (unit >= 0xdc00 && unit <= 0xdfff) return false;
    const before = text.charCodeAt(at - 1);
    const isLow = before >= 0xdc00 && before <= 0xdfff;
    const left = plain((isLow ? text.codePointAt(at - 2) : before) ?? before);
    const right = plain(text.codePointAt(at) ?? unit);
    if (left < TABLE_SIZE && right < TABLE_SIZE) {
      return this.#table[left * TABLE_SIZE + right] === 0;
    }
    return !this.#rest.has(left * CHARACTERS + right);
  }

  #join(before: number, after: number): void {
    const [left, right] = [plain(before), plain(after)];
    if (left < TABLE_SIZE && right < TABLE_SIZE) this.#table[left * TABLE_SIZE + right] = 1;
    else this.#rest.add(left * CHARACTERS + right);
  }
}

function plain(character: number): number {
  return character === WRITTEN_SPACE ? SPACE : character;
}

function firstCharacter(text: string): number {
  return text.codePointAt(0) ?? 0;
}

function lastCharacter(text: string): number {
  return [...text.slice(-2)].at(-1)?.codePointAt(0) ?? 0;
}
