/**
 * Parses a pattern into a syntax tree.
 *
 *   pattern that RegExp accepts with the flag u ──▶ parsePattern ──▶ PatternNode (pattern-search.ts)
 *
 * RegExp has already validated it; this only takes it apart.
 */

export type PatternNode =
  /** A character, a character class or a class escape. */
  | { readonly kind: 'atom'; readonly matches: CharacterSet }
  | { readonly kind: 'edge'; readonly at: string }
  /** A positive or negative lookahead. */
  | { readonly kind: 'look'; readonly isThere: boolean; readonly node: PatternNode }
  | { readonly kind: 'sequence'; readonly nodes: readonly PatternNode[] }
  | { readonly kind: 'choice'; readonly nodes: readonly PatternNode[] }
  | {
      readonly kind: 'repeat';
      readonly node: PatternNode;
      readonly min: number;
      readonly max: number;
    };

/** The characters that an atom matches, according to RegExp; cached for ASCII. */
export class CharacterSet {
  readonly atom: string;
  readonly #expression: RegExp;
  /** 0: not asked yet, 1: no, 2: yes. */
  readonly #known = new Uint8Array(128);

  constructor(atom: string) {
    this.atom = atom;
    this.#expression = new RegExp(`^${atom}$`, 'u');
  }

  has(character: string): boolean {
    const code = character.charCodeAt(0);
    const known = this.#known[code];
    if (known === undefined) return this.#expression.test(character);
    if (known === 0) this.#known[code] = this.#expression.test(character) ? 2 : 1;
    return this.#known[code] === 2;
  }
}

/** @throws RangeError at a backreference */
export function parsePattern(pattern: string): PatternNode {
  return new Parser(pattern).choice();
}

const edges = /^(?:\^|\$|\\[bB])/;
const opening = /^\((?:\?[:=!])?/;
// In a class, a literal bracket has a backslash.
const atoms =
  /^(?:\[(?:\\.|[^\]\\])*\]|\\u[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2}|\\u[\da-fA-F]{4}|\\x[\da-fA-F]{2}|\\.|[^\\])/;
const repeats = /^(?:([*+?])|\{(\d+)(,?)(\d*)\})\??/;

class Parser {
  #rest: string;

  constructor(pattern: string) {
    this.#rest = pattern;
  }

  /** Up to the end, or to the bracket that ends a group. */
  choice(): PatternNode {
    const nodes = [this.#sequence()];
    while (this.#take(/^\|/) !== undefined) nodes.push(this.#sequence());
    return { kind: 'choice', nodes };
  }

  #sequence(): PatternNode {
    const nodes: PatternNode[] = [];
    while (!/^[|)]|^$/.test(this.#rest)) nodes.push(this.#repeated(this.#single()));
    return { kind: 'sequence', nodes };
  }

  #single(): PatternNode {
    const edge = this.#take(edges)?.[0];
    if (edge !== undefined) return { kind: 'edge', at: edge };
    const open = this.#take(opening)?.[0];
    if (open !== undefined) {
      const node = this.choice();
      this.#take(/^\)/);
      if (open === '(' || open === '(?:') return node;
      return { kind: 'look', isThere: open === '(?=', node };
    }
    const atom = this.#take(atoms)?.[0] ?? '';
    if (/^\\[1-9]/.test(atom)) throw new RangeError('backreferences are not supported');
    return { kind: 'atom', matches: new CharacterSet(atom) };
  }

  #repeated(node: PatternNode): PatternNode {
    const found = this.#take(repeats);
    if (found === undefined) return node;
    const [, mark, least = '', comma, most] = found;
    const endless = Number.POSITIVE_INFINITY;
    if (mark === '*') return { kind: 'repeat', node, min: 0, max: endless };
    if (mark === '+') return { kind: 'repeat', node, min: 1, max: endless };
    if (mark === '?') return { kind: 'repeat', node, min: 0, max: 1 };
    const min = Number(least);
    const max = comma === '' ? min : most === '' ? endless : Number(most);
    return { kind: 'repeat', node, min, max };
  }

  #take(form: RegExp): RegExpExecArray | undefined {
    const found = form.exec(this.#rest) ?? undefined;
    if (found !== undefined) this.#rest = this.#rest.slice(found[0].length);
    return found;
  }
}
