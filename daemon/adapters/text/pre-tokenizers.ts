/**
 * Pre-tokenizers split a text into words before merging, for byte-level vocabularies.
 *
 *   `tokenizer.ggml.pre` ──▶ preTokenizers ──▶ an expression, each match of which is a word
 *
 * The expressions are those of the published tokenizer.json files, written for JavaScript, except
 * where llama.cpp differs: docs/internals/tokenization.md says where.
 */

import type { TextRule } from '../../ports/index.ts';
import { blanks, digits, letters, marks, symbols } from './unicode.ts';

export interface PreTokenizer {
  /** Global; its matches cover the whole text. */
  readonly word: RegExp;
  /** If set, the text is first cut before and after each match of its one group. */
  readonly first?: RegExp;
  /** Whether a word that is a token becomes that token, whatever the merges say. */
  readonly wholeWords: boolean;
}

function rule(words: readonly string[], options: Omit<PreTokenizer, 'word'>): PreTokenizer {
  return { word: new RegExp(words.join('|'), 'gv'), ...options };
}

const merged = { wholeWords: false };
const whole = { wholeWords: true };

// `(?i:…)` would also take the long s, ſ, for an s.
const ending = "'(?:[sStTmMdD]|[rR][eE]|[vV][eE]|[lL][lL])";
/** The one character that may precede the letters of a word. */
const front = `[^\\r\\n${letters}${digits}]?`;
const signs = ` ?[^${blanks}${letters}${digits}]+`;
const gaps = [`${blanks}*[\\r\\n]+`, `${blanks}+(?!${visible()})`, `${blanks}+`];
// llama.cpp treats every other letter as both upper and lower case.
const capitals = `[[${letters}${marks}]--[a-z]]`;
const smalls = `[[${letters}${marks}]--[A-Z]]`;
const cased = [`${front}${capitals}*${smalls}+`, `${front}${capitals}+${smalls}*`];
const gpt2 = ["'(?:[stmd]|re|ve|ll)", ` ?${letters}+`, signs];
const llama = [ending, `${front}${letters}+`, `${digits}{1,3}`, `${signs}[\\r\\n]*`, ...gaps];

const qwen35 = [
  ...[ending, `${front}[${letters}${marks}]+`, digits],
  ...[` ?[^${blanks}${letters}${marks}${digits}]+[\\r\\n]*`, ...gaps],
];
const gpt4o = [
  ...cased.map((word) => `${word}(?:${ending})?`),
  ...[`${digits}{1,3}`, `${signs}[\\r\\n\\/]*`, ...gaps],
];
const deepseekWords = [
  '[\\x21-\\x2f\\x3a-\\x40\\x5b-\\x60\\x7b-\\x7e][A-Za-z]+',
  `[^\\r\\n${letters}${symbols}]?[${letters}${marks}]+`,
];
const deepseek = [...deepseekWords, ` ?${symbols}+[\\r\\n]*`, ...gaps];
const spark = [...deepseekWords, ` ?${symbols}+`, '[\\r\\n]', ...gaps.slice(1)];
// The checkpoint ends a word before a capital; llama.cpp does not.
const flint = [`${front}[${letters}${marks}]+(?:${ending})?`, ` ?${symbols}+[\\r\\n]*`, ...gaps];
// The blocks of ideographs that llama.cpp takes for Han.
const han =
  '[\\u3400-\\u4dbf\\u4e00-\\u9fff\\uf900-\\ufaff\\u{20000}-\\u{2a6df}\\u{2a700}-\\u{2ebef}\\u{2f800}-\\u{2fa1f}]';

/** Numbers, and runs of Han and kana, are cut out first. What lies between two matches is a word too. */
function afterNumbers(words: readonly string[], number: string): PreTokenizer {
  const first = new RegExp(`(${number}|[\\u3040-\\u30ff\\u4e00-\\u9fa5]+)`, 'v');
  return rule([...words, `(?:(?!${words.join('|')})[\\s\\S])+`], { ...merged, first });
}

function visible(but = ''): string {
  return `[^${blanks}${but}]`;
}

export const preTokenizers: Readonly<Record<Exclude<TextRule, 'gemma4' | 'llama'>, PreTokenizer>> =
  {
    'gpt-2': rule([...gpt2, ` ?${digits}+`, `${blanks}+(?!${visible()})`, `${blanks}+`], merged),
    // Digits are cut out first, one by one, so that spaces before one stay together.
    smollm: rule([...gpt2, digits, `${blanks}+(?!${visible(digits)})`, `${blanks}+`], merged),
    'llama-bpe': rule(llama, whole),
    'smaug-bpe': rule(llama, merged),
    qwen2: rule([ending, `${front}${letters}+`, digits, `${signs}[\\r\\n]*`, ...gaps], merged),
    qwen35: rule(qwen35, merged),
    qwen4: rule(qwen35, whole),
    // Numbers are cut out first, so that spaces before one stay together.
    minicpm5: rule(llama.with(-2, `${blanks}+(?!${visible(digits)})`), whole),
    'gpt-4o': rule(gpt4o, merged),
    glm4: rule(llama, whole),
    inkling2: rule(gpt4o, whole),
    'deepseek-v3': afterNumbers(deepseek, `${digits}{1,3}`),
    flint: afterNumbers(flint, `${digits}{1,3}`),
    spark2_5: afterNumbers(spark, digits),
    'kimi-k2': rule(
      [
        ...[`${han}+`, `${front}[${letters}--${han}]+(?:${ending})?`, `${digits}{1,3}`],
        ...[`${signs}[\\r\\n]*`, ...gaps],
      ],
      merged,
    ),
    tekken: rule([...cased, digits, `${signs}[\\r\\n\\/]*`, ...gaps], whole),
  };

/**
 * Positions where every rule starts a new word: at a character that is not a letter, mark or digit and follows
 * a letter or digit (except the apostrophe of `it's`), and at a space after a visible character.
 */
export const splitPoints = new RegExp(
  `(?<=[${letters}${digits}])[^${letters}${marks}${digits}']|(?<=${visible()}) `,
  'gv',
);
