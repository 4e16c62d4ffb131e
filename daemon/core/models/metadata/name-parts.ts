/**
 * Parses a model name, such as Qwen3-8B-Instruct-v2, into its parts.
 *
 *   a name ──▶ cutName ──▶ basename, size, finetune, version      titleOf ──▶ "Qwen3 8B Instruct v2"
 *
 * Publishers write names in this form, and llama.cpp's own converter reads them so.
 */

interface NameParts {
  readonly basename?: string;
  readonly size?: string;
  readonly finetune?: string;
  readonly version?: string;
}

type Kind = 'version' | 'type' | 'size' | 'finetune';

const VERSION = /^(?:v|iter)?\d+(?:\.\d+)*$/i;
const BLOCK_TYPE = /^(?:i?q\d(?:_\w)*|b?fp?(?:16|32))$/i;
const SIZE = /^(A|\d+x)?(\d+(?:[._]\d+)*)([KMBT])(\d?)$/i;
const SIZE_WORD = /^(?:small|mini|medium|large|xl|xxl)$/i;
const FINETUNE = /^(?:chat|instruct|vision|lora)$/i;

interface Part {
  readonly text: string;
  readonly kind: Kind;
  /** Whether it is none of the kinds by itself: after the basename it counts as a finetune. */
  readonly isWord?: true;
}

/** @param elements the model's parameter count, which distinguishes a context length from a size */
export function cutName(name: string, elements: number): NameParts {
  // A name with spaces was made for people.
  if (name.includes(' ')) return {};
  const parts = name
    .split('-')
    .filter((text) => text !== '')
    .map((text, index) => partOf(text, index, elements));
  const base = basenameOf(parts);
  const rest = parts.slice(base.length);
  const textsOf = (kind: Kind): string[] =>
    rest.flatMap((part) => (part.kind === kind ? [part.text] : []));
  const sizes = textsOf('size');
  const numbers = sizes.filter((size) => /\d/.test(size));
  const labels = {
    size: [...new Set(numbers.length > 0 ? numbers : sizes)],
    finetune: textsOf('finetune'),
    version: textsOf('version'),
  };
  const saysMore = Object.values(labels).some(({ length }) => length > 0);
  const all = { basename: saysMore ? base.map(({ text }) => text) : [], ...labels };
  return Object.fromEntries(
    Object.entries(all).flatMap(([key, texts]) =>
      texts.length > 0 ? [[key, texts.join('-')]] : [],
    ),
  );
}

/** Words and versions from the start on; a version that ends the whole name is the model's own. */
function basenameOf(parts: readonly Part[]): readonly Part[] {
  const end = parts.findIndex(
    ({ text, kind, isWord }) => kind !== 'version' && !(isWord && /^\p{L}/u.test(text)),
  );
  if (end >= 0) return parts.slice(0, end);
  return parts.slice(0, parts.findLastIndex(({ kind }) => kind !== 'version') + 1);
}

function partOf(text: string, index: number, elements: number): Part {
  if (VERSION.test(text)) return { text, kind: 'version' };
  if (BLOCK_TYPE.test(text)) return { text, kind: 'type' };
  if (index > 0) {
    const size = SIZE.exec(text);
    if (size !== null) return sizePart(text, size, elements);
    if (SIZE_WORD.test(text)) return { text, kind: 'size' };
    if (FINETUNE.test(text)) return { text, kind: 'finetune' };
  }
  return { text, kind: 'finetune', isWord: true };
}

const units: Readonly<Record<string, number>> = { K: 1e3, M: 1e6, B: 1e9, T: 1e12 };

/** `7b1` is 7.1B, `1_5B` is 1.5B, and 128K of a model with 7B parameters is its context length. */
function sizePart(text: string, match: RegExpExecArray, elements: number): Part {
  const [, factor = '', digits = '', letter = '', decimal = ''] = match;
  const unit = letter.toUpperCase();
  const number = `${digits.replaceAll('_', '.')}${decimal === '' ? '' : `.${decimal}`}`;
  const stated = Number(number) * (units[unit] ?? 1);
  if (factor === '' && Math.abs(elements - stated) > (7 / 8) * elements) {
    return { text: `${text.slice(0, -1)}${text.slice(-1).toLowerCase()}`, kind: 'finetune' };
  }
  return { text: `${factor}${number}${unit}`, kind: 'size' };
}

/** Returns the name as a title: capitalized words with spaces. */
export function titleOf(name: string): string {
  const initials = /(?<!\p{L})\p{L}/gu;
  const capital = (word: string): string => word.replace(initials, (each) => each.toUpperCase());
  return name
    .split('-')
    .filter((word) => word !== '')
    .map((word) => (/^\p{Ll}/u.test(word) && isPlain(word) ? capital(word) : word))
    .join(' ');
}

function isPlain(word: string): boolean {
  return word === word.toLowerCase() && !/^v\d+(?:\.\d+)*$/.test(word);
}
