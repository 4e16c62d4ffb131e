/**
 * Reads a list of messages as TRL, LLaMA-Factory, Axolotl and ms-swift store it.
 *
 *   their roles, tool calls and parts ──▶ OpenAI's form ──▶ conversation.ts ──▶ ChatMessage[] with reasoning
 */

import { isJsonObject } from '../checkpoint/config.ts';
import type { Json, JsonObject } from '../checkpoint/json.ts';
import {
  type ChatMessage,
  messagesOf,
  REASONING_KEYS,
  type Reasoning,
  SPEAKERS,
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

const ROLES = new Map([
  ...Object.entries(SPEAKERS),
  ...['system', 'user', 'assistant'].map((role) => [role, role] as const),
  ['bot', 'assistant'],
  ['tool_call', 'assistant'],
  ['tool_response', 'tool'],
  ['function_response', 'tool'],
]);
/** The content of these roles is a tool call in JSON. */
const CALLERS = ['function_call', 'tool_call'];
const MEDIA = /^(input_)?(image|video|audio)(_url)?$/;

interface Draft {
  readonly role: Json;
  readonly content: Json;
  readonly calls: Json[];
  readonly ids: JsonObject;
  readonly reasoning: Reasoning;
  /** Set for a role whose content is a call. It belongs to the assistant's message before it. */
  callText: string | undefined;
}

/** Reads the lists of one row. */
export class MessageReader {
  /** The fields of messages that no template gets. */
  readonly unread: Field[] = [];
  hasMedia = false;
  readonly #fail: Fail;

  constructor(fail: Fail) {
    this.#fail = fail;
  }

  /** @returns undefined if the list is empty, or a message has no content */
  read(list: readonly Json[]): ChatMessage[] | undefined {
    const drafts: Draft[] = [];
    for (const message of list.flatMap(splitExchange)) {
      const draft = this.#readMessage(new RowFields(isJsonObject(message) ? message : {}));
      const last = drafts.at(-1);
      if (!draft.callText || last?.role !== 'assistant') drafts.push(draft);
      else joinCalls(last, draft);
    }
    const isBlank = ({ role, content, calls }: Draft) =>
      role && content === null && calls.length === 0;
    if (drafts.length === 0 || drafts.some(isBlank)) return undefined;
    const plain = drafts.map(({ role, content, calls, ids }) => ({
      role,
      content,
      tool_calls: calls,
      ...ids,
    }));
    return messagesOf(plain, this.#fail).map((message, at) => ({
      ...message,
      ...drafts[at]?.reasoning,
      callText: drafts[at]?.callText,
    }));
  }

  #readMessage(fields: RowFields): Draft {
    const given = fields.take(['role', 'from']) ?? null;
    const speaker = typeof given === 'string' ? given.trim().toLowerCase() : '';
    const body = fields.take(['content', 'value', 'text']) ?? null;
    const spoken = CALLERS.includes(speaker) ? readFunctions(body) : undefined;
    const calls =
      spoken ??
      fields.takeIf(['tool_calls'], readList) ??
      fields.takeIf(['function_call'], readFunctions);
    const { content, thought } = this.#readParts(spoken ? '' : body);
    const reasoning = { ...toReasoning(thought), ...takeReasoning(fields) };
    const ids = {
      name: fields.take(['name']) ?? null,
      tool_call_id: fields.take(['tool_call_id']) ?? null,
    };
    for (const field of fields.unread) this.unread.push(field);
    const role = ROLES.get(speaker) ?? given;
    return {
      role,
      content,
      calls: [...(calls ?? [])],
      ids,
      reasoning,
      callText: spoken && (typeof body === 'string' ? body : JSON.stringify(body)),
    };
  }

  #readParts(content: Json): { content: Json; thought: string } {
    if (!Array.isArray(content)) return { content, thought: '' };
    const parts: Json[] = [];
    let thought = '';
    for (const part of toList(content)) {
      const { type, thinking, text } = isJsonObject(part) ? part : {};
      if (typeof type === 'string' && MEDIA.test(type)) this.hasMedia = true;
      else if (type === 'thinking') thought += listStrings(thinking ?? text ?? '').join('');
      else parts.push(part);
    }
    return { content: parts, thought };
  }
}

function takeReasoning(fields: RowFields): Reasoning {
  const entries = REASONING_KEYS.map((key) => [key, fields.takeIf([key], asString)]);
  return Object.fromEntries(entries.filter(([, text]) => text !== undefined));
}

function joinCalls(message: Draft, { calls, callText }: Draft): void {
  for (const call of calls) message.calls.push(call);
  message.callText = message.callText ? `${message.callText}\n${callText}` : callText;
}

/** For reasoning that has no key in its message: templates look for it under either name. */
export function toReasoning(text: string): Reasoning {
  return text === '' ? {} : { reasoning_content: text, thinking: text };
}

/** ms-swift has a question and its answer in one object. */
export function splitExchange(message: Json): Json[] {
  const { human, user = human, assistant, role } = isJsonObject(message) ? message : {};
  if (user === undefined || assistant === undefined || role !== undefined) return [message];
  return [
    { role: 'user', content: user },
    { role: 'assistant', content: assistant },
  ];
}

export function readList(value: Json): readonly Json[] | undefined {
  const list = parseEmbedded(value);
  return Array.isArray(list) ? list : undefined;
}

/** Definitions of tools, or calls, in OpenAI's wrapper; undefined for anything else. */
export function readFunctions(value: Json): Json[] | undefined {
  const list = toList(parseEmbedded(value)).map(parseEmbedded);
  if (list.length === 0 || !list.every(isJsonObject)) return undefined;
  return list.map((each) => (each['function'] ? each : { type: 'function', function: each }));
}
