/** Mix: the order in which the kinds of a mixed text give their chunks. docs/calibration.md has the rules. */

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

/** What a sample of a mixed text has beside its content. */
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
 * The conversation in turns of user and assistant alone, which every template takes: tools and their calls
 * become JSON in the text, and the user says what the system and the tools have said.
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
