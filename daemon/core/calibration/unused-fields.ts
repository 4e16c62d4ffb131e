/** Finds the fields of a data set that hold much text, but are not used. */

import { listStrings } from './row-fields.ts';
import type { TrainingRow } from './training-row.ts';

// Relative to the text that is used.
const SHARE_MIN = 0.2;
const FIELDS_MAX = 256;
// Ids, paths and labels have neither a space nor another script.
const PROSE = /[^!-~]/;

export class UnusedFields {
  readonly #characters = new Map<string, number>();
  #usedCharacters = 0;

  add({ samples, unread }: TrainingRow): void {
    const used = new Set(
      samples.flatMap(({ content }) =>
        typeof content === 'string' ? content : content.map((turn) => turn.content),
      ),
    );
    for (const text of used) this.#usedCharacters += text.length;
    for (const [name, value] of unread) {
      const texts = listStrings(value).filter((text) => !used.has(text) && PROSE.test(text));
      const before = this.#characters.get(name);
      if (texts.length === 0 || (before === undefined && this.#characters.size >= FIELDS_MAX))
        continue;
      this.#characters.set(
        name,
        texts.reduce((sum, { length }) => sum + length, before ?? 0),
      );
    }
  }

  get names(): string[] {
    const least = SHARE_MIN * this.#usedCharacters;
    return [...this.#characters].filter(([, count]) => count >= least).map(([name]) => name);
  }
}
