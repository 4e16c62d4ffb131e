/** Defines how a blended calibration text interleaves chunks of each kind. docs/internals/tokenization.md has the rules. */

import { type TextKind, textKinds } from '../../../proto/events/score.ts';
import { isJsonObject } from '../checkpoint/config.ts';
import type { Json } from '../checkpoint/json.ts';
import type { ChatMessage } from './conversation.ts';

/** Repeated; however many chunks are taken, each kind is less than one chunk from its share. */
export const MIX: readonly TextKind[] = [
  'chat',
  'prose',
  'code',
  'tools',
  'chat',
  'languages',
  'prose',
  'code',
  'chat',
  'technical',
];

/** The metadata of a sample in a blended text. */
export interface Label {
  readonly kind: TextKind;
  /** The tools that its assistant may call. */
  readonly tools: Json | undefined;
}

export function labelOf(sample: Json): Label | undefined {
  if (!isJsonObject(sample)) return undefined;
  const kind = textKinds.find((known) => known === sample['kind']);
  return kind && { kind, tools: sample['tools'] };
}

/**
 * The conversation with only user and assistant turns, which every template accepts: tools and tool calls
 * become JSON in the text, and system and tool messages become user messages.
 */
export function plainTurns(messages: readonly ChatMessage[], tools?: Json): ChatMessage[] {
  const turns = tools === undefined ? [] : [{ role: 'user', content: JSON.stringify(tools) }];
  for (const message of messages) {
    const role = message.role === 'assistant' ? 'assistant' : 'user';
    const before = turns.at(-1)?.role === role ? turns.pop()?.content : '';
    const calls = message.tool_calls && JSON.stringify(message.tool_calls);
    turns.push({ role, content: [before, message.content, calls].filter(Boolean).join('\n\n') });
  }
  return turns;
}
