/** Finds a model's control tokens in a text, which show that it already has the chat template. */

import type { Vocabulary } from './vocabulary.ts';

const BRACKETED = /<[^<>]{1,64}>|\[[^[\]]{1,64}\]/g;

export class ControlTokens {
  readonly #names: ReadonlySet<string>;

  constructor({ specials }: Pick<Vocabulary, 'specials'>) {
    // gpt-oss marks its turns with user-defined tokens. WikiText has <unk> in its prose.
    const markers = specials.filter(({ text, always }) => !always || text.startsWith('<|'));
    this.#names = new Set(markers.map(({ text }) => text).filter((text) => text !== '<unk>'));
  }

  findFirst(text: string): string | undefined {
    for (const [name] of text.matchAll(BRACKETED)) if (this.#names.has(name)) return name;
    return undefined;
  }

  isAtStart(text: string): boolean {
    const first = this.findFirst(text);
    return first !== undefined && text.trimStart().startsWith(first);
  }
}
