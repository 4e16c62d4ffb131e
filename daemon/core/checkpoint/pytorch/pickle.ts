/**
 * Parses a Python pickle into plain data.
 *
 *   bytes ──▶ parsePickle ──▶ Pickled  (read next: state-dict.ts)
 *
 * Python would import the names in a pickle and call them. Here a name is a string and a call is a record of
 * its arguments. Only the opcodes that a dictionary of tensors needs are known, in protocols 2 to 5.
 */

import { decodeUtf8 } from '../config.ts';

export type Pickled =
  | null
  | boolean
  | number
  | string
  /** A tuple. */
  | readonly Pickled[]
  /** Keys and values in turn. */
  | { readonly dictionary: Pickled[] }
  | { readonly global: string }
  | { readonly call: string; readonly args: Pickled }
  | { readonly persistent: Pickled };

export interface PickleOptions {
  readonly isKnown: (global: string) => boolean;
  /** For a valid pickle that has more than data, or too much. */
  readonly refuse: (why: string) => never;
  readonly damaged: (why: string) => never;
}

// A tensor takes about 40, so this allows 50 000 in a file. It limits memory too: each adds one value at most.
export const OPCODES_MAX = 2_000_000;
const TEXT_BYTES_MAX = 1024;
const STOP = 0x2e;

export function parsePickle(bytes: Uint8Array, options: PickleOptions): Pickled {
  const parser = new Parser(bytes, options);
  for (let count = 0; count < OPCODES_MAX; count++) {
    const code = parser.integer(1);
    if (code === STOP) return parser.pop();
    const step = opcodes[code];
    if (step === undefined)
      return options.refuse(`its pickle has the opcode 0x${code.toString(16)}`);
    const value = step(parser);
    if (value !== undefined) parser.stack.push(value);
  }
  return options.refuse(`its pickle has more than ${OPCODES_MAX} opcodes`);
}

/** Each returns the value to push, if any. The comments are the names in Python's pickletools. */
const opcodes: Readonly<Record<number, (parser: Parser) => Pickled | undefined>> = {
  128: (p) => void p.take(1), // PROTO
  149: (p) => void p.take(8), // FRAME
  40: (p) => void p.marks.push(p.stack.length), // MARK
  78: () => null, // NONE
  136: () => true, // NEWTRUE
  137: () => false, // NEWFALSE
  75: (p) => p.integer(1), // BININT1
  77: (p) => p.integer(2), // BININT2
  74: (p) => p.integer(4) | 0, // BININT
  138: (p) => p.long(p.integer(1)), // LONG1
  140: (p) => p.text(p.integer(1)), // SHORT_BINUNICODE
  88: (p) => p.text(p.integer(4)), // BINUNICODE
  41: () => [], // EMPTY_TUPLE
  133: (p) => p.popMany(1), // TUPLE1
  134: (p) => p.popMany(2), // TUPLE2
  135: (p) => p.popMany(3), // TUPLE3
  116: (p) => p.popToMark(), // TUPLE
  125: () => ({ dictionary: [] }), // EMPTY_DICT
  115: (p) => p.setItems(p.popMany(2)), // SETITEM
  117: (p) => p.setItems(p.popToMark()), // SETITEMS
  98: (p) => p.setItems(p.popMany(1).slice(1)), // BUILD: a state dict's attributes, which are not needed
  113: (p) => p.remember(p.integer(1)), // BINPUT
  114: (p) => p.remember(p.integer(4)), // LONG_BINPUT
  148: (p) => p.remember(p.memo.size), // MEMOIZE
  104: (p) => p.recall(p.integer(1)), // BINGET
  106: (p) => p.recall(p.integer(4)), // LONG_BINGET
  99: (p) => p.global([p.line(), p.line()]), // GLOBAL
  147: (p) => p.global(p.popMany(2)), // STACK_GLOBAL
  82: (p) => p.call(p.popMany(2)), // REDUCE
  81: (p) => ({ persistent: p.pop() }), // BINPERSID
};

/** The value as a record of this kind, or undefined. */
export function asRecord<Key extends 'dictionary' | 'global' | 'call' | 'persistent'>(
  value: Pickled | undefined,
  key: Key,
): Extract<Pickled, Record<Key, unknown>> | undefined {
  const has = typeof value === 'object' && value !== null && key in value;
  return has ? (value as Extract<Pickled, Record<Key, unknown>>) : undefined;
}

class Parser {
  readonly stack: Pickled[] = [];
  readonly marks: number[] = [];
  readonly memo = new Map<number, Pickled>();
  readonly #bytes: Uint8Array;
  readonly #options: PickleOptions;
  #at = 0;

  constructor(bytes: Uint8Array, options: PickleOptions) {
    this.#bytes = bytes;
    this.#options = options;
  }

  take(count: number): Uint8Array {
    if (count < 0 || this.#at + count > this.#bytes.length) this.#invalid();
    this.#at += count;
    return this.#bytes.subarray(this.#at - count, this.#at);
  }

  integer(width: number): number {
    return this.take(width).reduceRight((value, byte) => value * 256 + byte, 0);
  }

  /** Sizes are positive and below 2^47. */
  long(width: number): number {
    const value = this.integer(width);
    return width <= 6 && value < 256 ** width / 2 ? value : this.#invalid();
  }

  text(length: number): string {
    if (length > TEXT_BYTES_MAX) {
      this.#options.refuse(`its pickle has a string of more than ${TEXT_BYTES_MAX} bytes`);
    }
    return decodeUtf8(this.take(length)) ?? this.#invalid();
  }

  line(): string {
    const line = this.text(this.#bytes.indexOf(0x0a, this.#at) - this.#at);
    this.#at++;
    return line;
  }

  pop(): Pickled {
    return this.popMany(1)[0] ?? null;
  }

  popMany(count: number): Pickled[] {
    const from = this.stack.length - count;
    return from < (this.marks.at(-1) ?? 0) ? this.#invalid() : this.stack.splice(from);
  }

  popToMark(): Pickled[] {
    return this.stack.splice(this.marks.pop() ?? this.#invalid());
  }

  setItems(items: readonly Pickled[]): Pickled {
    const target = asRecord(this.pop(), 'dictionary');
    if (target === undefined || items.length % 2 !== 0) return this.#invalid();
    for (const item of items) target.dictionary.push(item);
    return target;
  }

  remember(index: number): Pickled {
    const value = this.pop();
    this.memo.set(index, value);
    return value;
  }

  recall(index: number): Pickled {
    return this.memo.has(index) ? (this.memo.get(index) ?? null) : this.#invalid();
  }

  global(parts: readonly Pickled[]): Pickled {
    if (!parts.every((part) => typeof part === 'string')) return this.#invalid();
    const global = parts.join('.');
    if (this.#options.isKnown(global)) return { global };
    const shown = /^[\w.]{1,100}$/.test(global) ? global : 'an unprintable name';
    return this.#options.refuse(`its pickle refers to ${shown}`);
  }

  call([callee, args = null]: readonly Pickled[]): Pickled {
    const { global } = asRecord(callee, 'global') ?? this.#invalid();
    const isEmpty = Array.isArray(args) && args.length === 0;
    if (global === 'collections.OrderedDict' && isEmpty) return { dictionary: [] };
    return { call: global, args };
  }

  #invalid(): never {
    return this.#options.damaged(`its pickle is invalid at byte ${this.#at}`);
  }
}
