/**
 * Lists the forms in which a conversation can be passed to a chat template.
 *
 * Templates disagree: most want a tool call's arguments as an object and content as a string, but some want a
 * JSON string, or a list of parts. Each gets the first form that it accepts.
 */

import { isJsonObject } from '../checkpoint/config.ts';
import type { Json } from '../checkpoint/json.ts';
import type { ChatMessage } from './conversation.ts';

export type TemplateMessage = Omit<ChatMessage, 'content' | 'parts'> & { readonly content: Json };

/** In order of preference, without duplicates. */
export function* messageForms(messages: readonly ChatMessage[]): Generator<TemplateMessage[]> {
  const contentForms: ((text: string, parts: Json | undefined) => Json)[] = [(text) => text];
  if (messages.some(({ parts }) => parts)) contentForms.push((text, parts) => parts ?? text);
  if (messages.some(({ parts }) => !parts)) {
    contentForms.push((text, parts) => parts ?? [{ type: 'text', text }]);
  }
  const hasCalls = messages.some(({ tool_calls }) => tool_calls);
  for (const toContent of contentForms) {
    for (const toArguments of hasCalls ? [toObject, toJsonString] : [toObject]) {
      yield messages.map(({ parts, callText, isNull, ...message }) => ({
        ...message,
        content: isNull ? null : toContent(message.content, parts),
        ...(message.tool_calls && { tool_calls: mapArguments(message.tool_calls, toArguments) }),
      }));
    }
  }
}

/** A call has its arguments at the top level, or in `function` as OpenAI writes them. */
function mapArguments(calls: Json, convert: (value: Json) => Json): Json {
  if (Array.isArray(calls)) return calls.map((call: Json) => mapArguments(call, convert));
  if (!isJsonObject(calls)) return calls;
  const { function: inner, arguments: values } = calls;
  if (inner) return { ...calls, function: mapArguments(inner, convert) };
  return values === undefined ? calls : { ...calls, arguments: convert(values) };
}

function toObject(value: Json): Json {
  if (typeof value !== 'string') return value;
  if (value.trim() === '') return {};
  try {
    const parsed: Json = JSON.parse(value);
    return isJsonObject(parsed) ? parsed : value;
  } catch {
    // Some tools take free text.
    return value;
  }
}

function toJsonString(value: Json): Json {
  return typeof value === 'string' ? value : JSON.stringify(value);
}
