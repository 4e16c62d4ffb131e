/** Removes each part of a conversation that a chat template may ignore, to find out whether it does. */

import type { JsonObject } from '../checkpoint/json.ts';
import { type ChatMessage, REASONING_KEYS } from './conversation.ts';

export interface TemplateInput {
  readonly messages: readonly ChatMessage[];
  readonly variables: JsonObject | undefined;
}

const blank = ({ parts, ...message }: ChatMessage): ChatMessage => ({ ...message, content: '' });

/** Each returns the message without that part, or undefined if it has none. */
const REMOVERS = {
  reasoning: (message) => {
    const { reasoning_content, reasoning, thinking, ...rest } = message;
    return REASONING_KEYS.some((key) => message[key]) ? rest : undefined;
  },
  'tool calls': ({ tool_calls, ...rest }) => (tool_calls ? rest : undefined),
  'tool results': (message) =>
    message.role === 'tool' && message.content ? blank(message) : undefined,
  'system prompts': (message) =>
    message.role === 'system' && message.content ? blank(message) : undefined,
  'messages with other roles': (message) =>
    ['system', 'user', 'assistant', 'tool'].includes(message.role) ? undefined : blank(message),
} as const satisfies Record<string, (message: ChatMessage) => ChatMessage | undefined>;

export type OptionalPart = keyof typeof REMOVERS | 'tools';

/** For each part that the input has: the input without it. */
export function removeParts({
  messages,
  variables,
}: TemplateInput): [OptionalPart, TemplateInput][] {
  const { tools, ...others } = variables ?? {};
  const inputs: [OptionalPart, TemplateInput][] = tools
    ? [['tools', { messages, variables: others }]]
    : [];
  for (const [part, remove] of Object.entries(REMOVERS)) {
    if (!messages.some(remove)) continue;
    const rest = messages.map((message) => remove(message) ?? message);
    inputs.push([part as OptionalPart, { messages: rest, variables }]);
  }
  return inputs;
}
