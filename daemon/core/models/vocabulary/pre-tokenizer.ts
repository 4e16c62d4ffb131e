/**
 * Determines which of llama.cpp's pre-tokenizers a byte-level vocabulary needs.
 *
 *   tokenizer.json ──▶ preTokenizerOf ──▶ `tokenizer.ggml.pre`
 *
 * It is recognized by the rule itself, which fine-tunes keep whatever tokens they add. A wrong type loads and
 * gives poor output, so an unknown rule is rejected unless the user names the type. Some programs swap
 * Mistral's rule with another one when they save a tokenizer; the tokens then identify the vocabulary. Read
 * next: restore-tokenizer.ts, for the rules that transformers 5 writes.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { step } from '../../../../proto/remedy.ts';
import { type ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { Json, JsonObject } from '../../checkpoint/json.ts';
import { classOf } from '../../checkpoint/normalize/rewrite.ts';
import { tokenizerFaults } from '../faults.ts';

interface Rule {
  /** Its value of `tokenizer.ggml.pre`. */
  readonly type: string;
  /** The expression that words are split by; undefined is the built-in one of ByteLevel. */
  readonly expression?: string;
  /** The expressions of Splits that come before that one. */
  readonly earlier?: readonly string[];
  /** Digits are split off one at a time, just before ByteLevel. */
  readonly digits?: boolean;
  /** The Split keeps the matches and removes the rest, which cuts the same. */
  readonly inverted?: boolean;
  readonly nfc?: boolean;
  /** Whether a word that is in the vocabulary bypasses the merges. */
  readonly wholeWords?: boolean;
}

interface KnownRule extends Rule {
  /** An added token that identifies the vocabulary. */
  readonly mark?: RegExp;
  /** An added token that the vocabulary must have, where unrelated ones have the same steps. */
  readonly needs?: string;
}

const contraction = "(?i:'s|'t|'re|'ve|'m|'ll|'d)";
const before = '[^\\r\\n\\p{L}\\p{N}]?';
const capital = '[\\p{Lu}\\p{Lt}\\p{Lm}\\p{Lo}\\p{M}]';
const small = '[\\p{Ll}\\p{Lm}\\p{Lo}\\p{M}]';
const others = ' ?[^\\s\\p{L}\\p{N}]+[\\r\\n]*';
const blanks = '\\s*[\\r\\n]+|\\s+(?!\\S)|\\s+';

const llama3Words = `${contraction}|${before}\\p{L}+|\\p{N}{1,3}|${others}|${blanks}`;
const qwen35Words = `${contraction}|${before}[\\p{L}\\p{M}]+|\\p{N}| ?[^\\s\\p{L}\\p{M}\\p{N}]+[\\r\\n]*|${blanks}`;
// LFM2.5 8B spells the same rule otherwise.
const lfmWords = `'(?i:[sdmt]|ll|ve|re)|${before}\\p{L}+|\\p{N}{1,3}|${others}|\\s*[\\r\\n]|\\s+(?!\\S)|\\s`;
const casedWords = [
  `${before}${capital}*${small}+${contraction}?`,
  `${before}${capital}+${small}*${contraction}?`,
].join('|');
const gpt4oWords = `${casedWords}|\\p{N}{1,3}| ?[^\\s\\p{L}\\p{N}]+[\\r\\n/]*|${blanks}`;
const withoutHan = (letters: string): string => `${letters.slice(0, -1)}&&[^\\p{Han}]]`;
const kimiWords = [
  '[\\p{Han}]+',
  `${before}${withoutHan(capital)}*${withoutHan(small)}+${contraction}?`,
  `${before}${withoutHan(capital)}+${withoutHan(small)}*${contraction}?`,
  `\\p{N}{1,3}|${others}|${blanks}`,
].join('|');
// Its file has the line breaks themselves, not their escapes.
const deepseekLetters = [
  '[!"#$%&\'()*+,\\-./:;<=>?@\\[\\\\\\]^_`{|}~][A-Za-z]+',
  '[^\r\n\\p{L}\\p{P}\\p{S}]?[\\p{L}\\p{M}]+',
].join('|');
const deepseekWords = `${deepseekLetters}| ?[\\p{P}\\p{S}]+[\r\n]*|\\s*[\r\n]+|\\s+(?!\\S)|\\s+`;
const sparkWords = `${deepseekLetters}| ?[\\p{P}\\p{S}]+|[\r\n]|\\s+(?!\\S)|\\s+`;
const shortNumbers = '\\p{N}{1,3}';
const minicpmWords = llama3Words.replace(shortNumbers, '\\p{N}+');
const numbersAndHan = [shortNumbers, '[\u4e00-\u9fa5\u3040-\u309f\u30a0-\u30ff]+'];

/** As published tokenizer.json files have them. */
const rules: readonly KnownRule[] = [
  {
    type: 'llama-bpe',
    expression: llama3Words,
    wholeWords: true,
    mark: /^<\|(?:begin_of_text|reserved_special_token_\d+)\|>$/,
  },
  {
    type: 'qwen2',
    expression: `${contraction}|${before}\\p{L}+|\\p{N}|${others}|${blanks}`,
    nfc: true,
    mark: /^<\|im_start\|>$/,
  },
  { type: 'qwen35', expression: qwen35Words, nfc: true },
  { type: 'qwen4', expression: qwen35Words, nfc: true, wholeWords: true },
  { type: 'qwen4', expression: qwen35Words, wholeWords: true },
  {
    type: 'gpt-4o',
    expression: gpt4oWords,
    wholeWords: true,
    mark: /^<\|(?:startoftext|reserved_\d{6})\|>$/,
  },
  {
    type: 'tekken',
    expression: [
      `${before}${capital}*${small}+|${before}${capital}+${small}*`,
      `\\p{N}| ?[^\\s\\p{L}\\p{N}]+[\\r\\n/]*|${blanks}`,
    ].join('|'),
    wholeWords: true,
  },
  // Phi-4-mini, and Phi-4.
  { type: 'gpt-4o', expression: gpt4oWords, inverted: true },
  { type: 'dbrx', expression: llama3Words, inverted: true },
  { type: 'minimax-m2', expression: gpt4oWords, inverted: true, nfc: true },
  { type: 'deepseek-v3', earlier: numbersAndHan, expression: deepseekWords },
  { type: 'spark2_5', earlier: numbersAndHan, expression: sparkWords, digits: true },
  {
    type: 'flint',
    earlier: numbersAndHan,
    expression: `${casedWords}| ?[\\p{P}\\p{S}]+[\\r\\n]*|${blanks}`,
  },
  { type: 'lfm2', expression: llama3Words, needs: '<|startoftext|>' },
  { type: 'lfm2', expression: lfmWords, wholeWords: true },
  { type: 'minicpm5', earlier: [shortNumbers], expression: minicpmWords, wholeWords: true },
  { type: 'minicpm5', earlier: [shortNumbers], expression: minicpmWords },
  { type: 'kimi-k2', expression: kimiWords, wholeWords: true },
  { type: 'smollm', digits: true },
  { type: 'gpt-2' },
];

/** The types whose rules are known, for messages. */
const preTokenizers: readonly string[] = [...new Set(rules.map(({ type }) => type))];
const MISTRAL = 'tekken';

/**
 * @param stated the type that the user has named, which is taken as it is
 * @throws FaultError QD-2408 where no known rule is that of the file
 */
export function preTokenizerOf(tokenizer: ConfigReader, stated: string | undefined): string {
  if (stated !== undefined) return stated;
  const { own, written } = typesOf(tokenizer);
  const type = own ?? written;
  if (type !== undefined) return type;
  const [first] = stepsOf(tokenizer.values['pre_tokenizer'], 'pretokenizers');
  if (first?.['type'] === 'Metaspace') {
    throw new FaultError(tokenizerFaults.preTokenizer, {
      file: tokenizer.file,
      key: 'pre_tokenizer',
      why: 'Metaspace does not fit its byte-level vocabulary; transformers 5 overwrites the original when it saves a tokenizer',
      hint: "copy the base model's tokenizer.json into the folder, or name llama.cpp's pre-tokenizer: --override-kv tokenizer.ggml.pre=str:NAME",
      remedies: [step("copy the base model's tokenizer.json into the folder")],
    });
  }
  throw new FaultError(tokenizerFaults.preTokenizer, {
    file: tokenizer.file,
    key: 'pre_tokenizer',
    why: `supported: ${preTokenizers.join(', ')}`,
  });
}

/** Whether the model's vocabulary has the rule `qwen4`. Flash-Next, whose classes are `Qwen4Exp…`, has `qwen35`. */
export function isQwen4(config: JsonObject): boolean {
  return /^Qwen4(?:Moe)?For/.test(classOf(config));
}

/** Notices about a rule that is not the vocabulary's own. */
export function ruleNotices(tokenizer: ConfigReader): readonly string[] {
  const { own, written } = typesOf(tokenizer);
  if (own === undefined || own === written) return [];
  return [
    `${tokenizer.file} has the pre-tokenizer ${written}, which another program wrote into it; the vocabulary's own is used, ${own}`,
  ];
}

/** The known rule that tokenizer.json has, or had before Mistral's expression was written into it. */
export function ruleInFile(tokenizer: ConfigReader): string | undefined {
  const { own, written } = typesOf(tokenizer);
  return written === MISTRAL ? (own ?? written) : written;
}

export function expressionOfRule(wanted: string): string | undefined {
  return rules.find(({ type }) => type === wanted)?.expression;
}

/** What tokenizer.json says of a rule; `wholeWords` is its `model.ignore_merges`. */
export function stepsOfRule(
  wanted: string,
): Record<'normalizer' | 'pre_tokenizer' | 'wholeWords', Json> {
  const {
    expression,
    earlier = [],
    inverted: invert,
    nfc,
    digits,
    wholeWords = false,
  } = rules.find(({ type }) => type === wanted) ?? {};
  const splits = [...earlier, expression ?? ''].map((Regex) => ({
    type: 'Split',
    pattern: { Regex },
    ...(invert ? { behavior: 'Removed', invert } : { behavior: 'Isolated' }),
  }));
  const bytes = { type: 'ByteLevel', use_regex: expression === undefined };
  const single = digits ? [{ type: 'Digits', individual_digits: true }] : [];
  const pretokenizers = [...(expression === undefined ? [] : splits), ...single, bytes];
  return {
    wholeWords,
    normalizer: nfc ? { type: 'NFC' } : null,
    pre_tokenizer: { type: 'Sequence', pretokenizers },
  };
}

interface Types {
  /** Of the rule in the file. */
  readonly written?: string;
  /** Of the rule that the vocabulary was made with, where its tokens contradict the file. */
  readonly own?: string;
}

function typesOf(tokenizer: ConfigReader): Types {
  const found = readRule(tokenizer);
  if (found === undefined) return {};
  const { added_tokens: list } = tokenizer.values;
  const added = Array.isArray(list) ? list.filter(isJsonObject) : [];
  const has = (token: string): boolean => added.some(({ content }) => content === token);
  const written = rules.find(
    ({ needs, ...rule }) => isSame(rule, found) && (!needs || has(needs)),
  )?.type;
  // The first tokens of its vocabularies are always the same.
  const isMistral = added.some(({ content, id }) => content === '[INST]' && id === 3);
  if (isMistral) return { written, own: written && MISTRAL };
  const expression = expressionOfRule(MISTRAL);
  const own = rules.find(
    ({ mark, ...rule }) =>
      found.expression === expression &&
      isSame({ ...rule, expression }, found) &&
      added.some(({ content }) => typeof content === 'string' && mark?.test(content)),
  );
  return own === undefined ? { written } : { written: MISTRAL, own: own.type };
}

function isSame(one: Omit<Rule, 'type'>, other: Omit<Rule, 'type'>): boolean {
  const switches = ['digits', 'inverted', 'nfc', 'wholeWords'] as const;
  return (
    one.expression === other.expression &&
    JSON.stringify(one.earlier ?? []) === JSON.stringify(other.earlier ?? []) &&
    switches.every((name) => (one[name] ?? false) === (other[name] ?? false))
  );
}

/** The file's rule in the form of the table; undefined if the table cannot express it. */
function readRule(tokenizer: ConfigReader): Omit<Rule, 'type'> | undefined {
  const { normalizer, pre_tokenizer: outer } = tokenizer.values;
  const steps = stepsOf(outer, 'pretokenizers');
  const normalizers = stepsOf(normalizer, 'normalizers');
  const last = steps.at(-1);
  const isNfc = normalizers.length === 1 && normalizers[0]?.['type'] === 'NFC';
  if (last?.['type'] !== 'ByteLevel' || (normalizers.length > 0 && !isNfc)) return undefined;
  const digits =
    steps.at(-2)?.['type'] === 'Digits' && steps.at(-2)?.['individual_digits'] === true;
  const splits = steps.slice(0, digits ? -2 : -1);
  const wholeWords = tokenizer.object('model').boolean('ignore_merges', { default: false });
  const common = { nfc: isNfc, wholeWords, digits };
  const words = splits.at(-1);
  const hasOwnRule = last['use_regex'] !== false;
  if (words === undefined) return hasOwnRule ? common : undefined;
  const earlier = splits
    .slice(0, -1)
    .map((step) => (step['invert'] ? undefined : splitBy(step)?.expression));
  if (hasOwnRule || !earlier.every((each) => each !== undefined)) return undefined;
  const split = words['type'] === 'Split' ? splitBy(words) : undefined;
  return split && { ...common, earlier, ...split };
}

function splitBy({ pattern, behavior, invert }: JsonObject): Omit<Rule, 'type'> | undefined {
  const { Regex: expression } = isJsonObject(pattern) ? pattern : {};
  const inverted = invert === true;
  const keepsMatches = behavior === (inverted ? 'Removed' : 'Isolated');
  return keepsMatches && typeof expression === 'string' ? { expression, inverted } : undefined;
}

/** A step alone, or those of a sequence. */
export function stepsOf(value: Json | undefined, list: string): readonly JsonObject[] {
  if (!isJsonObject(value)) return [];
  if (value['type'] !== 'Sequence') return [value];
  const steps = value[list];
  return Array.isArray(steps) ? steps.filter((step: Json) => isJsonObject(step)) : [];
}
