/**
 * Splits a stream of JSON values into parts that fit in memory.
 *
 *   blocks of bytes ──▶ JsonParts ──▶ the text of each value, or of each sample in a list
 *
 * It only finds where values end; errors inside a part are left to its parser. Values may be one per line or
 * simply concatenated. Read next: samples.ts.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';

export interface JsonPart {
  readonly text: string;
  /** For messages: `line 3`, or `sample 3` of a list. */
  readonly place: string;
}

export type Fail = (why: string) => never;

// The longest conversations are a few megabytes.
const PART_MIB_MAX = 64;
// Exports nest a dozen deep, and tool results a little more.
const DEPTH_MAX = 100;

// What a byte outside of strings can mean.
const [INSIDE, BLANK, LINE, TEXT, OPEN, CLOSE, COMMA] = [0, 1, 2, 3, 4, 5, 6];
const meanings = new Uint8Array(256);
const code = (character: string): number => character.charCodeAt(0);
for (const [characters, meaning] of [
  [' \t\r', BLANK],
  ['\n', LINE],
  ['"', TEXT],
  ['{[', OPEN],
  ['}]', CLOSE],
  [',', COMMA],
] as const) {
  for (const character of characters) meanings[code(character)] = meaning;
}
// A byte order mark can appear at the start, and where files were concatenated.
for (const byte of [0xef, 0xbb, 0xbf]) meanings[byte] = BLANK;

const [quote, backslash, lineFeed] = [code('"'), code('\\'), code('\n')];
// Open WebUI embeds images of several megabytes in its exports. They are dropped.
const PICTURE = [...'data:image/'].map(code);

export class JsonParts {
  readonly #isOne: (first: string) => boolean;
  readonly #fail: Fail;
  readonly #decoder = new TextDecoder('utf-8', { fatal: true });
  #depth = 0;
  #line = 1;
  /** The line where the value starts. */
  #start = 1;
  #isList = false;
  #index = 0;
  #isText = false;
  #isEscaped = false;
  #isPicture = false;
  /** Where the part continues in the current block. */
  #from = 0;
  /** The bytes of this part from earlier blocks. */
  #held: Uint8Array[] = [];
  #heldBytes = 0;

  /**
   * @param isOne whether a list that starts with this text is one part; the text may be empty
   * @param fail gets the problem with its line
   */
  constructor(isOne: (first: string) => boolean, fail: Fail) {
    this.#isOne = isOne;
    this.#fail = (why) => fail(`line ${this.#start}: ${why}`);
  }

  /** The parts that end in this block; what follows a part is not looked at before the next one is wanted. */
  *push(block: Uint8Array): Generator<JsonPart> {
    this.#from = 0;
    for (let at = 0; at < block.length; at++) {
      if (this.#isText) {
        at = this.#endOfText(block, at);
        continue;
      }
      const meaning = meanings[block[at] ?? 0] ?? INSIDE;
      if (meaning === INSIDE && this.#depth > 0) continue;
      const part = this.#take(meaning, block, at);
      if (part !== undefined) yield part;
    }
    if (this.#depth > 0 && !this.#isPicture) this.#hold(block.slice(this.#from));
  }

  /** Rejects a file that ends inside a value. */
  end(): void {
    if (this.#depth > 0) this.#fail('the file ends before this value does');
  }

  /** @returns the part that ends here, if one does */
  #take(meaning: number, block: Uint8Array, at: number): JsonPart | undefined {
    if (meaning === LINE) this.#line++;
    else if (meaning === OPEN) this.#open(block, at);
    else if (meaning !== BLANK && this.#depth === 0) this.#refuseBetween();
    else if (meaning === TEXT) this.#beginText(block, at);
    else if (meaning !== BLANK) return this.#partBefore(block, at, meaning === CLOSE);
    return undefined;
  }

  #open(block: Uint8Array, at: number): void {
    if (this.#depth === 0) {
      this.#start = this.#line;
      this.#isList = block[at] === code('[');
      this.#from = this.#isList ? at + 1 : at;
    }
    this.#depth++;
    if (this.#depth > DEPTH_MAX) this.#fail(`it nests more than ${DEPTH_MAX} deep`);
  }

  #beginText(block: Uint8Array, at: number): void {
    this.#isText = true;
    this.#isPicture = PICTURE.every((byte, index) => block[at + 1 + index] === byte);
    if (this.#isPicture) this.#hold(block.slice(this.#from, at + 1));
  }

  /** The index of the closing quote, or the end of the block. */
  #endOfText(block: Uint8Array, start: number): number {
    let isEscaped = this.#isEscaped;
    let at = start;
    for (; at < block.length; at++) {
      const byte = block[at];
      if (isEscaped) isEscaped = false;
      else if (byte === backslash) isEscaped = true;
      else if (byte === quote) break;
      else if (byte === lineFeed) this.#fail('unterminated string');
    }
    this.#isEscaped = isEscaped;
    if (at < block.length) {
      if (this.#isPicture) this.#from = at;
      this.#isText = false;
      this.#isPicture = false;
    }
    return at;
  }

  /** At a comma, or at the end of a list or an object. */
  #partBefore(block: Uint8Array, at: number, isClosed: boolean): JsonPart | undefined {
    if (isClosed) this.#depth--;
    const isLast = this.#depth === 0;
    if (!isLast && (isClosed || this.#depth > 1 || !this.#isList)) return undefined;
    const text = this.#textOf(block.subarray(this.#from, this.#isList ? at : at + 1));
    this.#from = at + 1;
    if (!this.#isList) return { text, place: `line ${this.#start}` };
    const index = this.#index;
    this.#index = isLast ? 0 : index + 1;
    if (index > 0 || !this.#isOne(text)) return { text, place: `sample ${index + 1}` };
    if (isLast) return { text: `[${text}]`, place: `line ${this.#start}` };
    this.#isList = false;
    this.#index = 0;
    this.#hold(new TextEncoder().encode(`[${text},`));
    return undefined;
  }

  #hold(bytes: Uint8Array): void {
    this.#held.push(bytes);
    this.#heldBytes += bytes.length;
    if (this.#heldBytes > PART_MIB_MAX * 1024 * 1024) {
      this.#fail(`${this.#place()} has more than ${PART_MIB_MAX} MiB`);
    }
  }

  #textOf(rest: Uint8Array): string {
    const bytes = this.#held.length === 0 ? rest : joinBytes([...this.#held, rest]);
    this.#held = [];
    this.#heldBytes = 0;
    try {
      return this.#decoder.decode(bytes);
    } catch {
      return this.#fail(`${this.#place()} is not UTF-8`);
    }
  }

  #refuseBetween(): never {
    this.#start = this.#line;
    return this.#fail('a value must start with { or [');
  }

  #place(): string {
    return this.#isList ? `sample ${this.#index + 1}` : 'the value';
  }
}
