/**
 * Checks the keys that a user sets, with `--override-kv` or `retouch --set`, against the model.
 *
 *   the model's keys + the user's ──▶ findUselessSetting ──▶ a fault, which nothing accepts
 *                                 └─▶ findUnknownRules   ──▶ defects, since a newer llama.cpp may know them
 */

import { defects } from '../../../proto/defects.ts';
import { type Defect, defect } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import { preTokenizerNames } from '../calibration/pre-tokenizer-names.ts';
import type { KeyValue, MetadataValue } from '../gguf/metadata.ts';
import { byKey } from '../gguf/split.ts';
import { quoted } from '../models/quoted.ts';
import { editDistance, nearestNames } from '../recipe/nearest-names.ts';
import { planFaults } from './faults.ts';

type Values = ReadonlyMap<string, MetadataValue>;

const TOKENIZER = 'tokenizer.ggml.';
const TOKEN_ID = /^tokenizer\.ggml\.\w+_token_id$/;
const TOKEN_ROLES =
  'bos eos eot eom unknown seperator padding cls mask fim_pre fim_suf fim_mid fim_pad fim_rep fim_sep prefix suffix middle';
/** A model may lack these keys, and a repair often adds one. `seperator` is the format's own spelling. */
const OPTIONAL_KEYS = [
  ...TOKEN_ROLES.split(' ').map((role) => `${TOKENIZER}${role}_token_id`),
  ...['bos', 'eos', 'sep'].map((role) => `${TOKENIZER}add_${role}_token`),
  ...['pre', 'add_space_prefix', 'remove_extra_whitespaces'].map((name) => TOKENIZER + name),
  'tokenizer.chat_template',
];
/** What follows the architecture in the keys that a model may lack. */
const HYPERPARAMETER = /^(?:(?:rope|attention|ssm)\.|expert_|pooling_type$|\w+_softcapping$)/;
/** Keys in these describe a file, so any name will do. */
const FREE_KEY = /^(?:general|quantize|quantd)\./;

const RULE_NAMES: readonly (readonly [key: RegExp, names: readonly string[]])[] = [
  [/^tokenizer\.ggml\.pre$/, preTokenizerNames],
  [/\.rope\.scaling\.type$/, ['none', 'linear', 'yarn', 'longrope']],
];

/** The fault of the first setting that llama.cpp would ignore or misread. */
export function findUselessSetting(
  settings: readonly KeyValue[],
  model: readonly KeyValue[],
): FaultError | undefined {
  const [before, after] = [byKey(model), byKey([...model, ...settings])];
  for (const { key } of settings) {
    const why = whyOutOfRange(key, after);
    if (why !== undefined) return new FaultError(planFaults.impossibleValue, { key, why });
    const meant = before.has(key) ? undefined : findMeantKey(key, after, before);
    if (meant !== undefined)
      return new FaultError(planFaults.ignoredKey, { key, hint: `set ${meant} instead` });
  }
  return undefined;
}

export function findUnknownRules(settings: readonly KeyValue[]): Defect[] {
  return [...byKey(settings)].flatMap(([key, { value }]) => {
    const [, names] = RULE_NAMES.find(([pattern]) => pattern.test(key)) ?? [];
    const name = String(value);
    if (names === undefined || names.includes(name)) return [];
    const near = nearestNames(name, names).join(' or ');
    const why = near === '' ? quoted(name) : `${quoted(name)}; did you mean ${near}?`;
    return defect(defects.unknownRule, { key, why });
  });
}

function whyOutOfRange(key: string, values: Values): string | undefined {
  const architecture = values.get('general.architecture')?.value;
  const value = values.get(key)?.value;
  const isOutside = (least: number, most: number): boolean =>
    (typeof value !== 'number' && typeof value !== 'bigint') ||
    !Number.isInteger(Number(value)) ||
    value < least ||
    value > most;
  const given = typeof value === 'string' ? quoted(value) : String(value);
  const tokens = values.get(`${TOKENIZER}tokens`);
  if (TOKEN_ID.test(key) && tokens?.type === 'array') {
    const last = tokens.value.length - 1;
    return isOutside(0, last) ? `it is ${given}, but the token ids are 0 to ${last}` : undefined;
  }
  const experts = values.get(`${architecture}.expert_count`)?.value;
  if (key === `${architecture}.expert_used_count` && typeof experts === 'number' && experts > 0) {
    const isWrong = typeof value === 'number' && isOutside(1, experts);
    return isWrong ? `it is ${given}, but a token can use 1 to ${experts} experts` : undefined;
  }
  if (key === `${architecture}.context_length` && isOutside(1, Infinity))
    return `it is ${given}, but a context has at least one token`;
  return undefined;
}

/** The key that llama.cpp would read, if this one has a wrong prefix or a typing error. */
function findMeantKey(key: string, after: Values, before: Values): string | undefined {
  const architecture = `${after.get('general.architecture')?.value}.`;
  if (FREE_KEY.test(key) || OPTIONAL_KEYS.includes(key)) return undefined;
  const known = [...before.keys(), ...OPTIONAL_KEYS].filter((each) => !FREE_KEY.test(each));
  // An architecture's name may contain a dot.
  const ends = key.split('.').map((_, at, words) => words.slice(at).join('.'));
  const isOwn = key.startsWith(architecture);
  const [, unprefixed = ''] = ends;
  const moved = [
    ...(isOwn ? [] : ends.slice(0, 3).map((end) => architecture + end)),
    ...ends.slice(0, isOwn ? 2 : 3).map((end) => TOKENIZER + end),
    ...(key.endsWith('chat_template') ? ['tokenizer.chat_template'] : []),
  ].find((each) => known.includes(each) && /_|\.pre$/.test(each));
  if (moved !== undefined) return moved;
  const hyperparameter = isOwn
    ? undefined
    : [key, unprefixed].find((end) => HYPERPARAMETER.test(end));
  if (hyperparameter !== undefined) return architecture + hyperparameter;
  return known.find((each) => isTypingError(key, each));
}

/** Keys that differ in a short word or a first letter, as `eos` and `eot` or `exp` and `shexp` do, are other keys. */
function isTypingError(typed: string, key: string): boolean {
  const [ours, theirs] = [typed.split(/[._]/), key.split(/[._]/)];
  if (ours.length !== theirs.length) return false;
  const differing = theirs.flatMap((word, at) => (word === ours[at] ? [] : [[ours[at], word]]));
  const [[given = '', word = ''] = []] = differing;
  const isNear = Math.abs(given.length - word.length) <= 2 && editDistance(given, word) <= 2;
  return differing.length === 1 && word.length >= 5 && given[0] === word[0] && isNear;
}
