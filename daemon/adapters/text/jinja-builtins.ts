/** The tests, filters and methods that transformers and llama.cpp have, but @huggingface/jinja lacks in whole or in part. */

import { Environment } from '@huggingface/jinja';
import {
  compare,
  contains,
  isEqual,
  isTrue,
  isUndefined,
  type JinjaValue,
  listItems,
  readAttribute,
  toList,
  toText,
  toValue,
} from './jinja-values.ts';

export interface Call {
  readonly positional: readonly JinjaValue[];
  readonly named: ReadonlyMap<string, JinjaValue>;
  /** Applies another filter. */
  readonly filter: (name: string, operand: JinjaValue, given: readonly JinjaValue[]) => JinjaValue;
}

/** Returns undefined to leave the call to the library. */
type Builtin = (operand: JinjaValue, call: Call) => JinjaValue | undefined;
type Test = (operand: JinjaValue, argument: JinjaValue) => boolean;

/** The template uses something that quantd does not have, so the messages are not to blame. */
export class MissingBuiltin extends Error {}

const isGreater: Test = (a, b) => compare(a, b) > 0;
const isLess: Test = (a, b) => compare(a, b) < 0;

const isIterable: Test = ({ type }) => /^(?:Array|Tuple|Object|String|Undefined)Value$/.test(type);

const tests: ReadonlyMap<string, Test> = new Map([
  ...new Environment().tests,
  ...Object.entries<Test>({
    sameas: (a, b) => a.type === b.type && a.value === b.value,
    divisibleby: (a, b) => Number(a.value) % Number(b.value) === 0,
    eq: isEqual,
    equalto: isEqual,
    '==': isEqual,
    ne: (a, b) => !isEqual(a, b),
    '!=': (a, b) => !isEqual(a, b),
    gt: isGreater,
    greaterthan: isGreater,
    lt: isLess,
    lessthan: isLess,
    ge: (a, b) => !isLess(a, b),
    le: (a, b) => !isGreater(a, b),
    in: (a, b) => contains(b, a),
    float: ({ type }) => type === 'FloatValue',
    iterable: isIterable,
    sequence: isIterable,
  }),
]);

export function runTest(
  name: string,
  operand: JinjaValue,
  argument: JinjaValue = toValue(undefined),
): boolean {
  const test = tests.get(name);
  if (test === undefined) throw new MissingBuiltin(`unknown test: ${name}`);
  return test(operand, argument);
}

/** The arguments in the order of their names, whichever way they are given. */
function bind({ positional, named }: Call, ...names: string[]): (JinjaValue | undefined)[] {
  return names.map((name, at) => positional[at] ?? named.get(name));
}

/** What `unique`, `min` and `max` compare. */
function sortKeyOf(call: Call): (item: JinjaValue) => JinjaValue {
  const [isCaseSensitive, attribute] = bind(call, 'case_sensitive', 'attribute');
  return (item) => {
    const key = readAttribute(item, attribute);
    const isFolded = typeof key.value === 'string' && !isTrue(isCaseSensitive);
    return isFolded ? toValue(key.value.toLowerCase()) : key;
  };
}

function extreme(isBetter: Test): Builtin {
  return (operand, call) => {
    const keyOf = sortKeyOf(call);
    const [first = toValue(undefined), ...others] = listItems(operand);
    return others.reduce((best, item) => (isBetter(keyOf(item), keyOf(best)) ? item : best), first);
  };
}

function selecting(outcome: boolean, subject: 'item' | 'attribute'): Builtin {
  return (operand, { positional }) => {
    const [attribute, test, argument] =
      subject === 'item' ? [undefined, ...positional] : positional;
    const passes = (item: JinjaValue) =>
      test === undefined ? isTrue(item) : runTest(toText(test), item, argument);
    const items = isTrue(operand) ? listItems(operand) : [];
    return toList(items.filter((item) => passes(readAttribute(item, attribute)) === outcome));
  };
}

function stripping(side: 'start' | 'end' | 'both'): Builtin {
  return ({ value: text }, call) => {
    const [chars] = bind(call, 'chars');
    if (typeof text !== 'string' || typeof chars?.value !== 'string') return undefined;
    const [characters, stripped] = [[...text], new Set(chars.value)];
    const isKept = (character: string) => !stripped.has(character);
    if (!characters.some(isKept)) return toValue('');
    const start = side === 'end' ? 0 : characters.findIndex(isKept);
    const end = side === 'start' ? undefined : characters.findLastIndex(isKept) + 1;
    return toValue(characters.slice(start, end).join(''));
  };
}

const fallBack: Builtin = (operand, call) => {
  const [other = toValue(''), isBoolean] = bind(call, 'default_value', 'boolean');
  return isUndefined(operand) || (isTrue(isBoolean) && !isTrue(operand)) ? other : operand;
};

const capitalize: Builtin = ({ value }) => {
  if (typeof value !== 'string') return undefined;
  return toValue(value.toLowerCase().replace(/^./su, (first) => first.toUpperCase()));
};

const emptyIfUndefined: Builtin = (operand) => (isUndefined(operand) ? toList([]) : undefined);

const count: Builtin = (operand) =>
  toValue((typeof operand.value === 'string' ? [...operand.value] : listItems(operand)).length);

export const filters: ReadonlyMap<string, Builtin> = new Map(
  Object.entries<Builtin>({
    default: fallBack,
    d: fallBack,
    length: count,
    count,
    string: (operand) => toValue(toText(operand)),
    trim: stripping('both'),
    list: (operand) => toList(listItems(operand)),
    first: (operand) => listItems(operand).at(0) ?? toValue(undefined),
    last: (operand) => listItems(operand).at(-1) ?? toValue(undefined),
    min: extreme(isLess),
    max: extreme(isGreater),
    select: selecting(true, 'item'),
    reject: selecting(false, 'item'),
    selectattr: selecting(true, 'attribute'),
    rejectattr: selecting(false, 'attribute'),
    items: emptyIfUndefined,
    reverse: emptyIfUndefined,
    sort: emptyIfUndefined,
    capitalize,
    unique(operand, call) {
      const keyOf = sortKeyOf(call);
      const groups = Map.groupBy(listItems(operand), (item) => keyOf(item).value);
      return toList([...groups.values()].flatMap((group) => group.slice(0, 1)));
    },
    map(operand, { positional: [name, ...given], named, filter }) {
      const convert = (item: JinjaValue): JinjaValue => {
        if (name !== undefined) return filter(toText(name), item, given);
        const found = readAttribute(item, named.get('attribute'));
        return isUndefined(found) ? (named.get('default') ?? found) : found;
      };
      return toList(isTrue(operand) ? listItems(operand).map(convert) : []);
    },
    join(operand, call) {
      if (typeof operand.value === 'string') return undefined;
      const [separator = toValue(''), attribute] = bind(call, 'd', 'attribute');
      const texts = listItems(operand).map((item) => toText(readAttribute(item, attribute)));
      return toValue(texts.join(toText(separator)));
    },
    dictsort({ value }) {
      // The library sorts only keys that are strings.
      if (!(value instanceof Map && [...value.keys()].every(Number.isInteger))) return undefined;
      const entries = [...value].sort(([a], [b]) => a - b);
      return toList(entries.map(([key, item]) => toList([toValue(key), item])));
    },
    format(operand, { positional }) {
      const rest = [...positional];
      const fill = (field: string) => (field === '%%' ? '%' : takeText(rest.shift()));
      return toValue(toText(operand).replace(/%[%sd]/g, fill));
    },
  }),
);

/** The filters that Jinja applies to the text of any value. */
export const TEXT_FILTERS: readonly string[] = [
  'capitalize',
  'lower',
  'replace',
  'title',
  'trim',
  'upper',
];

export const stringMethods: ReadonlyMap<string, Builtin> = new Map(
  Object.entries<Builtin>({
    capitalize,
    strip: stripping('both'),
    lstrip: stripping('start'),
    rstrip: stripping('end'),
    rsplit(operand, call) {
      const [separator, most] = bind(call, 'sep', 'maxsplit');
      const text = toText(operand);
      const between = typeof separator?.value === 'string' ? separator.value : undefined;
      const parts = between === undefined ? (text.match(/\S+/g) ?? []) : text.split(between);
      const limit = Number(most?.value ?? -1);
      const joined = parts.length - limit;
      if (limit < 0 || joined < 2) return toValue(parts);
      return toValue([parts.slice(0, joined).join(between ?? ' '), ...parts.slice(joined)]);
    },
    format(operand, { positional, named }) {
      let next = 0;
      const fill = (field: string, name: string | undefined): string => {
        if (name === undefined) return field.slice(1);
        return takeText(named.get(name) ?? positional[name === '' ? next++ : Number(name)]);
      };
      return toValue(toText(operand).replace(/\{\{|\}\}|\{(\w*)\}/g, fill));
    },
  }),
);

function takeText(argument: JinjaValue | undefined): string {
  if (argument === undefined) throw new Error('not enough arguments for a format string');
  return toText(argument);
}
