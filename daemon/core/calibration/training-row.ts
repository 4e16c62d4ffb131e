/**
 * Reads a row of training data with everything that a trainer gives to the chat template.
 *
 *   row ──▶ a formatted text, else a list of messages, else a prompt with its answer, else a text
 *
 * docs/internals/tokenization.md has the rules. Read next: training-messages.ts.
 */

import { isJsonObject } from '../checkpoint/config.ts';
import type { Json, JsonObject } from '../checkpoint/json.ts';
import { exportedChat } from './chat-exports.ts';
import type { ControlTokens } from './control-tokens.ts';
import {
  BASIC_KEYS,
  type Content,
  conversationsOf,
  isMessage,
  REASONING_KEYS,
  whole,
} from './conversation.ts';
import type { Fail } from './json-parts.ts';
import {
  asString,
  type Field,
  listStrings,
  parseEmbedded,
  RowFields,
  toList,
} from './row-fields.ts';
import {
  MessageReader,
  readFunctions,
  readList,
  splitExchange,
  toReasoning,
} from './training-messages.ts';

export interface TrainingSample {
  readonly content: Content;
  /** What the template gets besides the messages, such as `tools`. */
  readonly variables?: JsonObject | undefined;
  /** Set for a text whose control tokens count. */
  readonly isFormatted?: boolean;
  /** Set if its row has no key for an answer. */
  readonly isPrompt?: boolean;
}

export interface TrainingRow {
  /** None if the row is incomplete. */
  readonly samples: readonly TrainingSample[];
  readonly unread: readonly Field[];
  readonly hasMedia: boolean;
}

/** These make a sample even without an answer. */
const PROMPTS = [...BASIC_KEYS.questions, 'problem'];
/** Each in order of preference. */
const KEYS = {
  lists: BASIC_KEYS.lists,
  texts: BASIC_KEYS.texts,
  questions: [...PROMPTS, 'input', 'inputs', 'user', 'human'],
  answers: [
    ...BASIC_KEYS.answers,
    'chosen_response',
    'solution',
    'completions',
    'answers',
    'target',
    'targets',
    'assistant',
  ],
  contexts: [...PROMPTS, 'input', 'context', 'contexts', 'passage', 'article', 'choices'],
  system: ['system', 'system_prompt'],
  history: ['history'],
  reasoning: [...REASONING_KEYS, 'complex_cot', 'cot'],
  tools: ['tools', 'functions'],
  variables: ['chat_template_kwargs'],
  segments: ['segments'],
} as const;
const COLUMNS: ReadonlySet<string> = new Set(Object.values(KEYS).flat());
const MEDIA_KEYS = ['images', 'image', 'videos', 'audios'];
const MEDIA_TAGS = /<(image|video|audio)>/g;
const SHOWN_KEYS_MAX = 8;

export function isTrainingColumn(name: string): boolean {
  return COLUMNS.has(name);
}

export function hasQuestionAndAnswer(columns: readonly string[]): boolean {
  return [KEYS.questions, KEYS.answers].every((keys) => keys.some((key) => columns.includes(key)));
}

/** A key is the user's text, and may be of any length. */
export function quoteKeys(keys: readonly string[]): string {
  const shown = keys.slice(0, SHOWN_KEYS_MAX).map((key) => JSON.stringify(key.slice(0, 40)));
  return `${shown.join(', ')}${keys.length > shown.length ? ' and more' : ''}`;
}

export function explainKeys(row: Json): string {
  const found = quoteKeys(isJsonObject(row) ? Object.keys(row) : []) || 'no keys';
  return `found ${found}; expected "messages" with "role" and "content", "prompt" with "completion", or "text"`;
}

/** @param tokens undefined if no text counts as formatted */
export function readTrainingRow(
  row: Json,
  tokens: ControlTokens | undefined,
  fail: Fail,
): TrainingRow {
  const reader = new RowReader(tokens, fail);
  const samples = reader.read(row);
  return { samples, unread: reader.messages.unread, hasMedia: reader.messages.hasMedia };
}

class RowReader {
  readonly messages: MessageReader;
  readonly #tokens: ControlTokens | undefined;
  readonly #fail: Fail;

  constructor(tokens: ControlTokens | undefined, fail: Fail) {
    this.messages = new MessageReader(fail);
    this.#tokens = tokens;
    this.#fail = fail;
  }

  read(value: Json): TrainingSample[] {
    const row = isJsonObject(value) ? value : { messages: value };
    if (exportedChat(row)) return conversationsOf(row, this.#fail).map((content) => ({ content }));
    const fields = new RowFields(row);
    const formatted = this.#findFormatted(fields);
    // Its other fields are those that it was made from.
    if (formatted !== undefined) return [{ content: whole(formatted), isFormatted: true }];
    const samples = this.#readFields(fields) ?? this.#fail(explainKeys(row));
    for (const field of fields.unread) this.messages.unread.push(field);
    return samples;
  }

  #findFormatted(fields: RowFields): string | undefined {
    const text = fields.peek(['text']);
    if (typeof text === 'string' && this.#tokens?.findFirst(text)) return text;
    // A question may well mention a token, but does not begin with one.
    const prompt = fields.peek(KEYS.questions);
    const answer = fields.declares(KEYS.answers) ? fields.peek(KEYS.answers) : '';
    const isPair =
      typeof prompt === 'string' && typeof answer === 'string' && !fields.peek(KEYS.lists);
    return isPair && this.#tokens?.isAtStart(prompt) ? prompt + answer : undefined;
  }

  /** @returns undefined for an unknown format */
  #readFields(fields: RowFields): TrainingSample[] | undefined {
    const list = fields.take(KEYS.lists);
    if (list !== undefined) return this.#readList(parseEmbedded(list), fields);
    const has = (keys: readonly string[]): boolean => fields.peek(keys) !== undefined;
    const isPair = has(KEYS.questions) && has(KEYS.answers);
    // Beside a text, keys such as `user` and `target` are metadata.
    if (!has(BASIC_KEYS.questions) || !has(BASIC_KEYS.answers)) {
      const text =
        fields.takeIf(KEYS.texts, asString) ?? fields.takeIf(KEYS.segments, joinSegments);
      if (text !== undefined) return [this.#toTextSample(text)];
    }
    if (isPair) return this.#readChat(takePrompt(fields), fields, takeAnswer(fields));
    if (has(PROMPTS) && !fields.declares(KEYS.answers))
      return this.#readChat(takePrompt(fields), fields).map(openAnswer);
    // Preference data may have its prompt inside the answers.
    const chosen = fields.declares(KEYS.questions) ? undefined : fields.take(['chosen']);
    if (chosen !== undefined) {
      const turns = readTurns(chosen);
      return turns ? this.#readChat(turns, fields) : [this.#toTextSample(toText(chosen))];
    }
    return fields.declares([...COLUMNS]) ? [] : undefined;
  }

  #toTextSample(text: string): TrainingSample {
    return { content: whole(text), ...(this.#tokens?.findFirst(text) && { isFormatted: true }) };
  }

  #readList(list: Json, fields: RowFields): TrainingSample[] {
    if (isJsonObject(list)) return this.read(list);
    if (typeof list === 'string' && list.trim() === '') return [];
    if (!Array.isArray(list)) return this.#fail('its messages are not a list in JSON');
    const [first = null] = splitExchange(list[0] ?? null);
    const isOne =
      isMessage(first) || (isJsonObject(first) && new RowFields(first).declares(['content']));
    return isOne ? this.#readChat(list, fields) : list.flatMap((each: Json) => this.read(each));
  }

  /** @param given by default the row's answer, if the prompt does not end with one */
  #readChat(prompt: readonly Json[], fields: RowFields, given?: readonly Json[]): TrainingSample[] {
    const asked = this.messages.read(prompt);
    if (asked === undefined) return [];
    const answer = given ?? (asked.at(-1)?.role === 'assistant' ? undefined : takeAnswer(fields));
    const answered = answer ? this.messages.read(answer) : [];
    if (answered === undefined) return [];
    const repeatsPrompt = ['system', 'user'].includes(answered[0]?.role ?? '');
    const turns = repeatsPrompt ? answered : [...asked, ...answered];
    const system = turns[0]?.role === 'system' ? '' : fields.takeIf(KEYS.system, asString);
    if (system) turns.unshift({ role: 'system', content: system });
    // Their tags stand for tokens that only the encoders can make.
    const hasMedia = MEDIA_KEYS.some((key) => listStrings(fields.take([key]) ?? null).length > 0);
    this.messages.hasMedia ||= hasMedia;
    const content = hasMedia
      ? turns.map((turn) => ({ ...turn, content: turn.content.replace(MEDIA_TAGS, '') }))
      : turns;
    return [{ content, variables: takeVariables(fields) }];
  }
}

/** A prompt alone ends where the model would begin to answer. */
function openAnswer({ content, variables }: TrainingSample): TrainingSample {
  return { content, variables: { ...variables, add_generation_prompt: true }, isPrompt: true };
}

/** The history, and the question followed by its context. */
function takePrompt(fields: RowFields): readonly Json[] {
  const history = fields.takeIf(KEYS.history, readHistory) ?? [];
  const question = fields.take(KEYS.questions) ?? '';
  const turns = readTurns(question);
  if (turns !== undefined) return [...history, ...turns];
  const first = toText(question);
  const contexts = KEYS.contexts.flatMap((key) => {
    const text = toText(fields.take([key]) ?? '');
    // A second prompt is often the first one in some template.
    const isCopy =
      key !== 'input' &&
      (first.includes(text) || (PROMPTS.includes(key) && first !== '' && text.includes(first)));
    return isCopy ? [] : text;
  });
  return [...history, { role: 'user', content: [first, ...contexts].filter(Boolean).join('\n\n') }];
}

function takeAnswer(fields: RowFields): readonly Json[] | undefined {
  const answer = fields.take(KEYS.answers);
  if (answer === undefined) return undefined;
  const turns = readTurns(answer);
  if (turns !== undefined) return turns;
  // SQuAD lists alternatives with their positions.
  const isSpans = isJsonObject(answer) && answer['answer_start'] !== undefined;
  const content = toText(isSpans ? (toList(answer['text'] ?? '')[0] ?? '') : answer);
  return [
    { role: 'assistant', content, ...toReasoning(fields.takeIf(KEYS.reasoning, asString) ?? '') },
  ];
}

function takeVariables(fields: RowFields): JsonObject | undefined {
  const given = fields.takeIf(KEYS.variables, (value) => [parseEmbedded(value)].find(isJsonObject));
  // TRL passes a list on as it is. Trainers that store tools as strings add the wrapper.
  const tools = fields.takeIf(KEYS.tools, (value) =>
    Array.isArray(value) && isJsonObject(value[0] ?? null) ? value : readFunctions(value),
  );
  return tools ? { ...given, tools } : given;
}

/** Undefined unless the value is a message, or a list of them. */
function readTurns(value: Json): readonly Json[] | undefined {
  const turns = readList(value) ?? [value];
  const [first = null] = turns;
  const has = (...keys: string[]) =>
    isJsonObject(first) && keys.some((key) => Object.hasOwn(first, key));
  return has('role', 'from') && has('content', 'value', 'tool_calls') ? turns : undefined;
}

/** Messages, or pairs of a question and its answer. */
function readHistory(value: Json): readonly Json[] | undefined {
  const pairs = readList(value);
  if (!pairs?.every((pair) => Array.isArray(pair) && pair.length === 2)) return readTurns(value);
  return pairs.map(toList).map(([user = null, assistant = null]) => ({ user, assistant }));
}

/** Axolotl's format without a template. */
function joinSegments(value: Json): string | undefined {
  return readList(value)
    ?.map((segment) => (isJsonObject(segment) ? asString(segment['text'] ?? null) : ''))
    .join('');
}

/** Steps and passages get a line each. Numbers and objects are written as JSON. */
function toText(value: Json): string {
  const lines = toList(value);
  return lines.every((line) => typeof line === 'string') ? lines.join('\n') : JSON.stringify(value);
}
