/**
 * Parses one sample of a data set into messages, in the basic formats.
 *
 *   JSON ──▶ conversationsOf ──▶ ChatMessage[] of each sample, or a text
 *
 * Data sets have `messages` (OpenAI), `conversations` with `from` and `value` (ShareGPT), an instruction with
 * its output (Alpaca), a prompt with its answer, or only a text. Read next: chat-exports.ts, training-row.ts.
 */

import { isJsonObject } from '../checkpoint/config.ts';
import type { Json, JsonObject } from '../checkpoint/json.ts';
import { exportedChat } from './chat-exports.ts';
import type { Fail } from './json-parts.ts';

export const REASONING_KEYS = ['reasoning_content', 'reasoning', 'thinking'] as const;
export type Reasoning = Partial<Record<(typeof REASONING_KEYS)[number], string>>;

export interface ChatMessage extends Readonly<Reasoning> {
  readonly role: string;
  readonly content: string;
  /** The content as the file has it, if that is a list of parts. */
  readonly parts?: Json;
  /** An assistant's tool calls. */
  readonly tool_calls?: Json;
  /** The same as text, if the file has them so, for a template without tool calls. */
  readonly callText?: string | undefined;
  /** Whether the template gets null as the content. */
  readonly isNull?: boolean;
  /** The name of the tool that answers. */
  readonly name?: string;
  /** The call that it answers. */
  readonly tool_call_id?: string;
}

/** What a template formats, or a text that is used verbatim. */
export type Content = readonly ChatMessage[] | string;

// A longer conversation is probably an archive, and a template would make one text of it.
const MESSAGES_MAX = 4096;
// A role is a word.
const ROLE_LENGTH_MAX = 64;

/** ShareGPT's names for the speakers. */
export const SPEAKERS: Readonly<Record<string, string>> = {
  human: 'user',
  gpt: 'assistant',
  chatgpt: 'assistant',
  bing: 'assistant',
  function_call: 'assistant',
  observation: 'tool',
};

const questions = ['instruction', 'prompt', 'question', 'query'];
const answers = ['output', 'response', 'completion', 'answer', 'chosen'];
const lists = ['messages', 'conversations', 'conversation'];
/** What data sets call their text column, in order of preference. */
const texts = [
  'text',
  'content',
  'raw_content',
  'document',
  'article',
  'body',
  'passage',
  'sentence',
  'code',
];

export const BASIC_KEYS = { questions, answers, lists, texts } as const;

const sampleColumns = new Set([...texts, ...lists, ...questions, ...answers, 'system', 'input']);

/** Whether samples are read from a column with this name. */
export function isSampleColumn(name: string): boolean {
  return sampleColumns.has(name);
}

/** The samples in a value: a list may have several, and a conversation of an export none. */
export function conversationsOf(value: Json, fail: Fail): Content[] {
  if (Array.isArray(value)) {
    const [first]: readonly Json[] = value;
    const isOne = first === undefined || isMessage(first) || hasContent(first);
    return isOne
      ? [messagesOf(value, fail)]
      : value.flatMap((each: Json) => conversationsOf(each, fail));
  }
  const sample = isJsonObject(value) ? value : {};
  const exported = exportedChat(sample)?.slice(0, MESSAGES_MAX);
  if (exported !== undefined) return exported.length === 0 ? [] : [exported];
  const list = firstOf(sample, lists);
  if (list !== undefined) return conversationsOf(list, fail);
  const question = firstOf(sample, questions);
  const answer = firstOf(sample, answers);
  if (question !== undefined && answer !== undefined) {
    return [answered(sample, [question, answer], fail)];
  }
  const text = firstOf(sample, texts);
  if (typeof text === 'string') return [whole(text)];
  // Tables have rows whose text is missing.
  const isMissing = text === undefined && texts.some((key) => sample[key] === null);
  return isMissing ? [] : fail('there is no list of messages and no text');
}

/** A shortcut for spreadsheets, which may end with a million blank rows. */
export function isBlankRow(row: Json): boolean {
  return isJsonObject(row) && Object.values(row).every(isBlank);
}

function isBlank(value: Json): boolean {
  return value === null || (typeof value === 'string' && value.trim() === '');
}

function answered(
  { system, input }: JsonObject,
  [question, answer]: readonly [Json, Json],
  fail: Fail,
): Content {
  const given = typeof input === 'string' && input !== '' ? `\n\n${input}` : '';
  return [
    ...(typeof system === 'string' && system !== '' ? [{ role: 'system', content: system }] : []),
    ...turnOf('user', question, fail).map((message) => {
      return given === ''
        ? message
        : { ...message, content: `${message.content}${given}`, parts: undefined };
    }),
    ...turnOf('assistant', answer, fail),
  ];
}

/** A string is one message, but some data sets have a list of messages here. */
function turnOf(role: string, value: Json, fail: Fail): ChatMessage[] {
  return typeof value === 'string' ? [{ role, content: value }] : messagesOf(value, fail);
}

function firstOf(sample: JsonObject, keys: readonly string[]): Json | undefined {
  const key = keys.find((each) => Object.hasOwn(sample, each) && sample[each] !== null);
  return key === undefined ? undefined : sample[key];
}

/** Whether a list that starts with the value is one conversation. */
export function isMessage(value: Json): boolean {
  return !isJsonObject(value) || ['role', 'from', 'value'].some((key) => Object.hasOwn(value, key));
}

/** In a file's top-level list this is a text sample; in a sample's list it is a message without a role. */
const hasContent = (value: Json): boolean => isJsonObject(value) && Object.hasOwn(value, 'content');

export function messagesOf(list: Json, fail: Fail): ChatMessage[] {
  if (!Array.isArray(list)) return fail('there is no list of messages');
  if (list.length === 0) return fail('the list of messages is empty');
  if (list.length > MESSAGES_MAX) return fail(`there are more than ${MESSAGES_MAX} messages`);
  return list.map((message: Json, index) =>
    messageOf(isJsonObject(message) ? message : {}, (why) => fail(`message ${index + 1} ${why}`)),
  );
}

function messageOf(message: JsonObject, fail: Fail): ChatMessage {
  const { from, tool_calls: calls } = message;
  const role = message['role'] ?? (typeof from === 'string' ? (SPEAKERS[from] ?? from) : undefined);
  if (typeof role !== 'string' || role === '' || role.length > ROLE_LENGTH_MAX) {
    return fail('has no role');
  }
  const raw = message['content'] ?? message['value'];
  const hasCalls = Array.isArray(calls) && calls.length > 0;
  const content =
    raw === undefined || raw === null ? (hasCalls ? '' : undefined) : textOf(raw, fail);
  if (content === undefined) return fail('has no text as its content');
  return {
    role,
    content,
    ...(hasCalls ? { tool_calls: calls } : {}),
    ...toolNames(message),
    ...(Array.isArray(raw) ? { parts: raw } : {}),
  };
}

function toolNames({ name, tool_call_id }: JsonObject): Pick<ChatMessage, 'name' | 'tool_call_id'> {
  return {
    ...(typeof name === 'string' && { name }),
    ...(typeof tool_call_id === 'string' && { tool_call_id }),
  };
}

/** Content may consist of parts, of which only text can be measured. */
function textOf(content: Json, fail: Fail): string | undefined {
  if (typeof content === 'string') return content;
  if (!Array.isArray(content)) return undefined;
  const parts = content.map((part: Json) => {
    const { type, text } = isJsonObject(part) ? part : {};
    if (typeof text === 'string') return text;
    return typeof type === 'string' ? fail(`has a part that is not text: ${type}`) : undefined;
  });
  return parts.includes(undefined) ? undefined : parts.join('');
}

/** What was said, for models without a template. */
export function plainText(messages: readonly ChatMessage[]): string {
  return whole(messages.map(({ content }) => content).join('\n\n'));
}

/** An unpaired surrogate is not valid text, but some programs truncate strings there. */
export function whole(text: string): string {
  return text.replace(/\p{Surrogate}/gu, '\ufffd');
}
