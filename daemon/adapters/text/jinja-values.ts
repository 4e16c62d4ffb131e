/** The values and syntax nodes of @huggingface/jinja, which exports neither, and Python's view of them. */

import { Environment } from '@huggingface/jinja';

export interface JinjaValue {
  readonly type: string;
  readonly value: unknown;
  __bool__(): { readonly value: boolean };
}

export interface JinjaNode {
  readonly type: string;
  readonly value?: unknown;
  readonly callee?: JinjaNode;
  readonly args?: readonly JinjaNode[];
  readonly key?: JinjaNode;
  readonly operator?: { readonly value: string };
  readonly left?: JinjaNode;
  readonly right?: JinjaNode;
  readonly object?: JinjaNode;
  readonly property?: JinjaNode;
  readonly computed?: boolean;
  readonly operand?: JinjaNode;
  readonly test?: JinjaNode;
  readonly negate?: boolean;
  readonly iterable?: JinjaNode;
  readonly lhs?: JinjaNode;
  readonly body?: readonly JinjaNode[];
}

export const pythonNames: ReadonlyMap<unknown, string> = new Map([
  [true, 'True'],
  [false, 'False'],
]);

export function toValue(plain: unknown): JinjaValue {
  return new Environment().set('value', plain);
}

export function toList(items: readonly JinjaValue[]): JinjaValue {
  return Object.assign(toValue([]), { value: items });
}

export function toMapping(entries: unknown): JinjaValue {
  return Object.assign(toValue({}), { value: entries });
}

export function isUndefined({ type }: JinjaValue): boolean {
  return type === 'UndefinedValue';
}

export function isTrue(item: JinjaValue | undefined): boolean {
  return item?.__bool__().value ?? false;
}

/** The elements of a list, or the keys of a mapping. Jinja treats an undefined value as empty. */
export function listItems(operand: JinjaValue): JinjaValue[] {
  const { type, value } = operand;
  if (Array.isArray(value)) return value;
  if (value instanceof Map) return [...value.keys()].map(toValue);
  if (isUndefined(operand)) return [];
  throw new Error(`a list is expected, not ${type}`);
}

/** @param path such as `function.name`; the item itself if there is none */
export function readAttribute(item: JinjaValue, path: JinjaValue | undefined): JinjaValue {
  const names =
    path === undefined || path.type === 'NullValue' ? [] : String(path.value).split('.');
  return names.reduce(({ value }, name): JinjaValue => {
    if (value instanceof Map) return value.get(name) ?? toValue(undefined);
    return (Array.isArray(value) && value[Number(name)]) || toValue(undefined);
  }, item);
}

export function isEqual(left: JinjaValue, right: JinjaValue): boolean {
  // The library holds both as undefined.
  if (isUndefined(left) !== isUndefined(right)) return false;
  const [one, other] = [left.value ?? null, right.value ?? null];
  if (Array.isArray(one) && Array.isArray(other))
    return one.length === other.length && one.every((item, at) => isEqual(item, other[at]));
  if (one instanceof Map && other instanceof Map) {
    const isShared = ([key, item]: [unknown, JinjaValue]) =>
      other.has(key) && isEqual(item, other.get(key));
    return one.size === other.size && [...one].every(isShared);
  }
  const isNumber = (value: unknown) => typeof value === 'number' || typeof value === 'boolean';
  return isNumber(one) && isNumber(other) ? Number(one) === Number(other) : one === other;
}

export function contains(container: JinjaValue, item: JinjaValue): boolean {
  if (typeof container.value === 'string' && typeof item.value === 'string')
    return container.value.includes(item.value);
  return listItems(container).some((each) => isEqual(each, item));
}

/** Orders two numbers or two strings. */
export function compare(one: JinjaValue, other: JinjaValue): number {
  const [a, b] = [one.value, other.value];
  if (typeof a === 'number' && typeof b === 'number') return a - b;
  if (typeof a === 'string' && typeof b === 'string') return Number(a > b) - Number(a < b);
  throw new Error(`cannot compare ${one.type} with ${other.type}`);
}

/** Python's `str`. */
export function toText(item: JinjaValue): string {
  if (isUndefined(item)) return '';
  return typeof item.value === 'string' ? item.value : repr(item);
}

/** Python's `repr` of a value from JSON. */
function repr(item: JinjaValue): string {
  const { type, value } = item;
  if (Array.isArray(value)) return `[${value.map(repr).join(', ')}]`;
  if (value instanceof Map)
    return `{${[...value].map(([key, each]) => `${repr(toValue(key))}: ${repr(each)}`).join(', ')}}`;
  if (typeof value === 'string') return quote(value);
  return type === 'NullValue' ? 'None' : (pythonNames.get(value) ?? String(item));
}

function quote(text: string): string {
  const json = JSON.stringify(text);
  if (text.includes("'") && !text.includes('"')) return json;
  return `'${json.slice(1, -1).replaceAll('\\"', '"').replaceAll("'", "\\'")}'`;
}
