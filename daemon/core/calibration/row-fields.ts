/** The fields of a row or a message of training data, and which of them nobody has read. */

import { isJsonObject } from '../checkpoint/config.ts';
import { type Json, type JsonObject, parseJson } from '../checkpoint/json.ts';

export type Field = readonly [name: string, value: Json];

// As in a JSON file.
const DEPTH_MAX = 100;

/** Names ignore case, and null counts as absent. */
export class RowFields {
  readonly #unread = new Map<string, Json>();

  constructor(row: JsonObject) {
    for (const [key, value] of Object.entries(row)) {
      const name = key.trim().toLowerCase();
      if (name === key || !this.#unread.has(name)) this.#unread.set(name, value);
    }
  }

  get unread(): Field[] {
    return [...this.#unread];
  }

  /** Whether an unread field has one of these names, even if it is null. */
  declares(names: readonly string[]): boolean {
    return names.some((name) => this.#unread.has(name));
  }

  peek(names: readonly string[]): Json | undefined {
    const name = this.#find(names);
    return name === undefined ? undefined : this.#unread.get(name);
  }

  /** Reads the first of these fields that has a value. */
  take(names: readonly string[]): Json | undefined {
    return this.takeIf(names, (value) => value);
  }

  /** The same, but the field stays unread if `convert` returns undefined. */
  takeIf<Value>(
    names: readonly string[],
    convert: (value: Json) => Value | undefined,
  ): Value | undefined {
    const name = this.#find(names);
    if (name === undefined) return undefined;
    const value = convert(this.#unread.get(name) ?? null);
    if (value !== undefined) this.#unread.delete(name);
    return value;
  }

  #find(names: readonly string[]): string | undefined {
    return names.find((name) => (this.#unread.get(name) ?? null) !== null);
  }
}

/** Tables, LLaMA-Factory and ms-swift store lists and objects as JSON in a string. */
export function parseEmbedded(value: Json): Json {
  if (typeof value !== 'string' || !/^\s*[[{]/.test(value)) return value;
  try {
    return parseJson(value, {
      depthMax: DEPTH_MAX,
      fail: ({ why }) => {
        throw new SyntaxError(why);
      },
    });
  } catch {
    return value;
  }
}

export function toList(value: Json): readonly Json[] {
  return Array.isArray(value) ? value : [value];
}

export function listStrings(value: Json): string[] {
  if (typeof value === 'string') return [value];
  return Array.isArray(value) || isJsonObject(value)
    ? Object.values(value).flatMap(listStrings)
    : [];
}

export function asString(value: Json): string | undefined {
  return typeof value === 'string' ? value : undefined;
}
