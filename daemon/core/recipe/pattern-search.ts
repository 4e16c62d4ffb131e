/**
 * Matches a pattern against a name in bounded time, whatever the pattern.
 *
 *   pattern ──▶ compileSearch ──▶ instructions ──▶ isFound, each at most once at each character
 *
 * Recipes and lockfiles are untrusted, and RegExp backtracks for years on some short patterns. The matches are
 * the same: RegExp still decides what single characters match, and backreferences, which this cannot handle,
 * are rejected.
 */

import { assert } from '../../util/assert.ts';
import { type CharacterSet, type PatternNode, parsePattern } from './pattern-parse.ts';

type Instruction =
  | { readonly kind: 'atom'; readonly matches: CharacterSet; readonly next: number }
  | { readonly kind: 'edge'; readonly at: string; readonly next: number }
  | {
      readonly kind: 'look';
      readonly isThere: boolean;
      readonly from: number;
      readonly next: number;
    }
  | { readonly kind: 'split'; to: readonly number[] }
  | { readonly kind: 'found' };

// For names of 63 characters this is a few hundred thousand steps, which take milliseconds.
const INSTRUCTIONS_MAX = 4096;

export class PatternSearch {
  readonly #program: Instruction[] = [];
  readonly #from: number;
  /** Its first characters, for which the engine never has to backtrack. */
  readonly #head: RegExp;

  /**
   * @param pattern that RegExp accepts with the flag u, of printable ASCII, without named groups
   * @throws RangeError if it uses a repetition or reference that this search does not support
   */
  constructor(pattern: string) {
    const node = parsePattern(pattern);
    this.#head = new RegExp(headOf(node), 'u');
    this.#from = this.#emit(node, this.#push({ kind: 'found' }));
  }

  /** The maximum number of steps per character. */
  get steps(): number {
    return this.#program.length;
  }

  /** Whether it is found anywhere in the text. */
  test(text: string): boolean {
    // A file with a line for each tensor asks this a million times.
    if (!this.#head.test(text)) return false;
    const characters = [...text];
    const places = Array.from({ length: characters.length + 1 }, (_, place) => place);
    return new Walk(this.#program, characters).reaches(this.#from, places);
  }

  #push(instruction: Instruction): number {
    if (this.#program.length === INSTRUCTIONS_MAX) throw new RangeError('it repeats too much');
    return this.#program.push(instruction) - 1;
  }

  /** Writes instructions that match the node and continue at `next`; returns the first. */
  #emit(node: PatternNode, next: number): number {
    switch (node.kind) {
      case 'atom':
        return this.#push({ ...node, next });
      case 'edge':
        return this.#push({ ...node, next });
      case 'look': {
        const from = this.#emit(node.node, this.#push({ kind: 'found' }));
        return this.#push({ kind: 'look', isThere: node.isThere, from, next });
      }
      case 'sequence':
        return node.nodes.reduceRight((after, part) => this.#emit(part, after), next);
      case 'choice':
        return this.#push({ kind: 'split', to: node.nodes.map((part) => this.#emit(part, next)) });
      case 'repeat':
        return this.#emitRepeat(node, next);
    }
  }

  #emitRepeat({ node, min, max }: PatternNode & { kind: 'repeat' }, next: number): number {
    let from = next;
    if (max === Number.POSITIVE_INFINITY) {
      const split: Instruction = { kind: 'split', to: [] };
      from = this.#push(split);
      split.to = [this.#emit(node, from), next];
    } else {
      for (let count = min; count < max; count++) {
        from = this.#push({ kind: 'split', to: [this.#emit(node, from), next] });
      }
    }
    for (let count = 0; count < min; count++) from = this.#emit(node, from);
    return from;
  }
}

/** The atoms that every match starts with; empty if they vary. */
function headOf(node: PatternNode): string {
  const [only, ...others] = node.kind === 'choice' ? node.nodes : [];
  if (only?.kind !== 'sequence' || others.length > 0) return '';
  const parts = only.nodes.filter(({ kind }) => kind !== 'edge' && kind !== 'look');
  const end = parts.findIndex(({ kind }) => kind !== 'atom');
  return parts
    .slice(0, end < 0 ? parts.length : end)
    .map((part) => (part.kind === 'atom' ? part.matches.atom : ''))
    .join('');
}

/** One search of a text, memoized so that nothing is tried twice. */
class Walk {
  readonly #program: readonly Instruction[];
  readonly #characters: readonly string[];
  /** By instruction and position: whether the text ahead matches. */
  readonly #ahead = new Map<number, boolean>();

  constructor(program: readonly Instruction[], characters: readonly string[]) {
    this.#program = program;
    this.#characters = characters;
  }

  /** Whether `found` is reached from the instruction at any of the positions. */
  reaches(from: number, places: readonly number[]): boolean {
    const width = this.#characters.length + 1;
    const tried = new Uint8Array(this.#program.length * width);
    const open = places.map((place) => from * width + place);
    for (let state = open.pop(); state !== undefined; state = open.pop()) {
      if (tried[state] === 1) continue;
      tried[state] = 1;
      const place = state % width;
      const instruction = this.#program[Math.floor(state / width)];
      assert(instruction !== undefined, 'a state is of an instruction');
      if (instruction.kind === 'found') return true;
      for (const [next, at] of this.#steps(instruction, place)) open.push(next * width + at);
    }
    return false;
  }

  /** The next instructions, and their position in the text. */
  #steps(
    instruction: Exclude<Instruction, { kind: 'found' }>,
    place: number,
  ): (readonly [next: number, place: number])[] {
    switch (instruction.kind) {
      case 'split':
        return instruction.to.map((next) => [next, place]);
      case 'atom': {
        const character = this.#characters[place];
        const fits = character !== undefined && instruction.matches.has(character);
        return fits ? [[instruction.next, place + 1]] : [];
      }
      case 'edge':
        return this.#isEdge(instruction.at, place) ? [[instruction.next, place]] : [];
      case 'look':
        return this.#isAhead(instruction.from, place) === instruction.isThere
          ? [[instruction.next, place]]
          : [];
    }
  }

  #isAhead(from: number, place: number): boolean {
    const key = from * (this.#characters.length + 1) + place;
    return this.#ahead.getOrInsertComputed(key, () => this.reaches(from, [place]));
  }

  #isEdge(at: string, place: number): boolean {
    if (at === '^') return place === 0;
    if (at === '$') return place === this.#characters.length;
    const isBetween = this.#isWord(place - 1) !== this.#isWord(place);
    return isBetween === (at === '\\b');
  }

  #isWord(place: number): boolean {
    return /^\w$/.test(this.#characters[place] ?? '');
  }
}
