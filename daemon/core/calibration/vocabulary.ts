/**
 * Reads the GGUF keys that determine tokenization.
 *
 *   keys `tokenizer.*` of a Model ──▶ vocabularyOf ──▶ Vocabulary  (read next: chunks.ts)
 *
 * It reads the keys of the outputs and not tokenizer.json, so that a checkpoint and its GGUF tokenize to the
 * same ids. docs/internals/tokenization.md has the rules.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { KeyValue, MetadataValue } from '../gguf/metadata.ts';
import type { Model } from '../models/family.ts';
import { quoted } from '../models/quoted.ts';
import { tokenTypes } from '../models/vocabulary/token-table.ts';
import { calibrationFaults as faults } from './faults.ts';
import { nearestRule } from './nearest-rule.ts';
import { addingBos, byteRules, type TextRule } from './text-rules.ts';

export interface Vocabulary {
  readonly rule: TextRule;
  /** Set if `rule` only stands in for the model's own: the name of that one. */
  readonly unknownRule?: string;
  /** Id to text; `rule` decides how a space is written. */
  readonly tokens: readonly string[];
  /** `left right`, the first one applied first. */
  readonly merges: readonly string[];
  /** For `llama`, which has no merges: neighbours whose token has the highest score are joined first. */
  readonly scores: readonly number[];
  /** Whether a space goes in front of a text and after each special token. */
  readonly addsSpace: boolean;
  readonly specials: readonly SpecialToken[];
  /** The id in front of a text; undefined if the vocabulary adds none. */
  readonly bos: number | undefined;
  /** The chat template, if the model has one. */
  readonly chatTemplate: string | undefined;
  /** The texts of special tokens by their names in chat templates, such as `bos_token`. */
  readonly namedTexts: Readonly<Record<string, string>>;
}

/** @throws FaultError QD-8411 if the keys are not those of a known kind */
export function vocabularyOf(model: Keyed): Vocabulary {
  const read = keysOf(model);
  const { rule, addsBos, ...standIn } = ruleOf(read);
  const tokens = read.texts('tokenizer.ggml.tokens');
  const hasScores = rule === 'llama';
  const specials = specialsOf(
    tokens,
    read.numbers('tokenizer.ggml.token_type', 'i32', tokens.length),
  );
  return {
    rule,
    ...standIn,
    tokens,
    merges: hasScores ? [] : read.texts('tokenizer.ggml.merges'),
    scores: hasScores ? read.numbers('tokenizer.ggml.scores', 'f32', tokens.length) : [],
    addsSpace: hasScores && addsSpace(read),
    specials: stripsBlanks(read) ? specials.map(stripping) : specials,
    bos: addsBos ? read.id('bos', tokens.length) : undefined,
    chatTemplate: read.text('tokenizer.chat_template'),
    namedTexts: namedTexts(tokens, read),
  };
}

/** With the scheme `first`, only the very start gets a space, and a chat has its BOS there. */
function addsSpace(read: Keys): boolean {
  const isFirst = read.text('tokenizer.ggml.metaspace.prepend_scheme') === 'first';
  if (isFirst && read.text('tokenizer.chat_template') !== undefined) return false;
  return read.flag('tokenizer.ggml.add_space_prefix') ?? true;
}

/** The same for a vocabulary of any kind. @throws FaultError QD-8411 if it has no tokens */
export function templateOf(model: Keyed): Pick<Vocabulary, 'chatTemplate' | 'namedTexts'> {
  const read = keysOf(model);
  return {
    chatTemplate: read.text('tokenizer.chat_template'),
    namedTexts: namedTexts(read.texts('tokenizer.ggml.tokens'), read),
  };
}

type Keyed = Pick<Model, 'general' | 'parameters' | 'vocabulary'>;

function keysOf({ general, parameters, vocabulary }: Keyed): Keys {
  const all: KeyValue[] = [...general, ...parameters, ...vocabulary];
  return new Keys(new Map(all.map(({ key, value }) => [key, value])));
}

/** The rule, and whether it puts BOS in front of a text. */
function ruleOf(
  read: Keys,
): Pick<Vocabulary, 'rule' | 'unknownRule'> & { readonly addsBos: boolean } {
  const model = read.text('tokenizer.ggml.model');
  // llama.cpp does so for every text of this kind, whatever `add_bos_token` says.
  if (model === 'gemma4') return { rule: 'gemma4', addsBos: true };
  if (model === 'llama') {
    return { rule: 'llama', addsBos: read.flag('tokenizer.ggml.add_bos_token') ?? true };
  }
  if (model !== 'gpt2') throw unknown('tokenizer.ggml.model', model, ['gemma4', 'gpt2', 'llama']);
  const pre = read.text('tokenizer.ggml.pre');
  if (!pre) throw unknown('tokenizer.ggml.pre', pre, [...byteRules.keys()]);
  const rule = byteRules.get(pre);
  const addsBos = read.flag('tokenizer.ggml.add_bos_token');
  if (rule !== undefined) return { rule, addsBos: addsBos ?? addingBos.has(rule) };
  const nearest = nearestRule(ordinaryTokens(read), read.texts('tokenizer.ggml.merges'));
  return { rule: nearest, unknownRule: pre, addsBos: addsBos ?? false };
}

function ordinaryTokens(read: Keys): string[] {
  const tokens = read.texts('tokenizer.ggml.tokens');
  const stated = read.numbers('tokenizer.ggml.token_type', 'i32', tokens.length);
  return tokens.filter((_, id) => stated[id] === tokenTypes.normal);
}

export function unknownRuleNotices({ rule, unknownRule }: Vocabulary): string[] {
  if (unknownRule === undefined) return [];
  return [
    `this version does not know the pre-tokenizer ${quoted(unknownRule)}, so it splits texts with the nearest rule, ${rule}; the outputs keep the model's own rule`,
  ];
}

/** By the template's name of a special token: the name of its id in a GGUF. */
const named = { bos: 'bos', eos: 'eos', unk: 'unknown', pad: 'padding', mask: 'mask' } as const;

function namedTexts(tokens: readonly string[], read: Keys): Record<string, string> {
  return Object.fromEntries(
    Object.entries(named).flatMap(([name, key]) => {
      const text = tokens[read.optionalId(key) ?? -1];
      return text === undefined ? [] : [[`${name}_token`, text]];
    }),
  );
}

/** Looks up values, and rejects those of the wrong type. */
class Keys {
  readonly #values: ReadonlyMap<string, MetadataValue>;

  constructor(values: ReadonlyMap<string, MetadataValue>) {
    this.#values = values;
  }

  text(key: string): string | undefined {
    const value = this.#values.get(key);
    return value?.type === 'string' ? value.value : undefined;
  }

  flag(key: string): boolean | undefined {
    const value = this.#values.get(key);
    return value?.type === 'bool' ? value.value : undefined;
  }

  texts(key: string): readonly string[] {
    const value = this.#values.get(key);
    if (value?.type === 'array' && value.of === 'string') return [...value.value];
    throw unusable(key, 'it must be a list of strings');
  }

  numbers(key: string, of: 'f32' | 'i32', length: number): readonly number[] {
    const value = this.#values.get(key);
    if (value?.type === 'array' && value.of === of && value.value.length === length) {
      return [...value.value];
    }
    throw unusable(key, `it must be a list of ${length} numbers (${of})`);
  }

  optionalId(name: string): number | undefined {
    const value = this.#values.get(`tokenizer.ggml.${name}_token_id`);
    return value?.type === 'u32' ? value.value : undefined;
  }

  id(name: string, tokens: number): number {
    const id = this.optionalId(name);
    if (id !== undefined && id < tokens) return id;
    throw unusable(`tokenizer.ggml.${name}_token_id`, 'it must be the id (u32) of a token');
  }
}

function unknown(key: string, value: string | undefined, known: readonly string[]): FaultError {
  return unusable(key, `${JSON.stringify(value)} is not one of ${known.join(', ')}`);
}

function unusable(key: string, why: string): FaultError {
  return new FaultError(faults.vocabulary, { key, why });
}

// Finds the special tokens, which are matched before merging. llama.cpp gives some token strings a fixed
// meaning, whatever type the file gives them. The list comes from testing 170 special token names with each
// token type.

interface SpecialToken {
  readonly id: number;
  readonly text: string;
  /** Whether it is matched in any text, or only if special tokens are parsed. */
  readonly always: boolean;
  /** Set if the ASCII white space that follows it is dropped. */
  readonly stripsAfter?: true;
}

/** llama.cpp recognizes the special tokens of Phi-3 by the name of the model. */
function stripsBlanks(read: Keys): boolean {
  const isNamed = /phi-?3/i.test(read.text('general.name') ?? '');
  return isNamed && read.text('general.architecture') === 'phi3';
}

function stripping(special: SpecialToken): SpecialToken {
  const keeps = ['<unk>', '<s>', '<|endoftext|>'].includes(special.text);
  return keeps ? special : { ...special, stripsAfter: true };
}

/** Special types of `tokenizer.ggml.token_type`. */
const types = { unknown: 2, control: 3, userDefined: 4 } as const;

/** End-of-generation, end-of-turn and fill-in-the-middle tokens. */
const control = [
  ...['</s>', '<eos>', '<EOT>', '[EOS]', '[EOT]', '[PAD]', '<|eot_id|>', '<|eom_id|>', '<|end|>'],
  ...['<|end_of_text|>', '<|endoftext|>', '<end_of_turn>', '<|im_end|>', '<|return|>', '<|call|>'],
  ...['<|calls|>', '<|flush|>', '<turn|>', '<|tool_response>', '<｜end▁of▁sentence｜>'],
  ...['<end_of_utterance>', '<|fim_prefix|>', '<|fim_middle|>', '<|fim_suffix|>', '<|fim_pad|>'],
  ...['<|repo_name|>', '<|file_sep|>', '<fim-prefix>', '<fim-middle>', '<fim-suffix>'],
  ...['<fim_prefix>', '<fim_middle>', '<fim_suffix>', '<fim_pad>', '<reponame>'],
  ...['<｜fim▁begin｜>', '<｜fim▁hole｜>', '<｜fim▁end｜>', '<PRE>', '<SUF>', '<MID>', '<PAD>'],
  ...['▁<PRE>', '▁<SUF>', '▁<MID>', '<|code_prefix|>', '<|code_middle|>', '<|code_suffix|>'],
];

/** gpt-oss writes these between the parts of an answer. */
const userDefined = ['<|start|>', '<|message|>', '<|channel|>', '<|constrain|>'];

function specialsOf(tokens: readonly string[], stated: readonly number[]): SpecialToken[] {
  const meanings = meaningsIn(tokens);
  const special: readonly (number | undefined)[] = Object.values(types);
  const specials: SpecialToken[] = [];
  tokens.forEach((text, id) => {
    const type = meanings.has(text) ? meanings.get(text) : stated[id];
    if (special.includes(type) && text !== '')
      specials.push({ id, text, always: type === types.userDefined });
  });
  return specials;
}

/** Texts with a fixed type; undefined for one that is never special. */
function meaningsIn(tokens: readonly string[]): ReadonlyMap<string, number | undefined> {
  const meanings = new Map<string, number | undefined>([
    ...control.map((text) => [text, types.control] as const),
    ...userDefined.map((text) => [text, types.userDefined] as const),
  ]);
  // In Gemma 4 it is an HTML tag.
  if (tokens.includes('<|tool_response>')) meanings.set('</s>', undefined);
  // In gpt-oss answers continue after it.
  if (tokens.includes('<|return|>') && tokens.includes('<|call|>')) {
    meanings.set('<|end|>', types.userDefined);
  }
  return meanings;
}
