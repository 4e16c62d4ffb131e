/**
 * Reads a conversation as ChatGPT, Claude and Open WebUI export it.
 *
 *   JSON of one conversation ──▶ exportedChat ──▶ what user and assistant said, in turns
 *
 * An export keeps every regenerated answer and edited question; only the branch that the user last saw is used.
 * Instructions, hidden messages, images, reasoning, tool calls and tool results are dropped.
 */

import { isJsonObject } from '../checkpoint/config.ts';
import type { Json, JsonObject } from '../checkpoint/json.ts';

interface Turn {
  readonly role: string;
  readonly content: string;
}

/** A message, and the id of the one before it. */
interface ExportedMessage {
  readonly message: JsonObject;
  readonly parent: Json | undefined;
}

const speakers: ReadonlyMap<Json | undefined, string> = new Map([
  ['user', 'user'],
  ['human', 'user'],
  ['assistant', 'assistant'],
]);

/** Undefined if the value is no such conversation; a conversation may be empty. */
export function exportedChat(value: JsonObject): Turn[] | undefined {
  // Open WebUI has the conversation one level deeper.
  const chat = objectIn(value, 'chat') ?? value;
  const history = objectIn(chat, 'history');
  const messages = chat['mapping'] ?? history?.['messages'] ?? chat['chat_messages'];
  if (typeof messages !== 'object' || messages === null) return undefined;
  const last =
    chat['current_node'] ?? history?.['currentId'] ?? chat['current_leaf_message_uuid'] ?? null;
  return turnsOf(pathTo(last, messagesById(messages)));
}

/** By id; a list without ids keeps its order. */
function messagesById(messages: NonNullable<Json> & object): ReadonlyMap<Json, ExportedMessage> {
  const entries = Object.entries(messages).map(([key, found]: [string, Json]) => {
    const entry = isJsonObject(found) ? found : {};
    const parent = entry['parent'] ?? entry['parentId'] ?? entry['parent_message_uuid'];
    const message = Object.hasOwn(entry, 'message') ? (objectIn(entry, 'message') ?? {}) : entry;
    return [Array.isArray(messages) ? (entry['uuid'] ?? key) : key, { message, parent }] as const;
  });
  return new Map(entries);
}

/** Messages from the first to `last`; all of them if none names the one before it. */
function pathTo(last: Json, byId: ReadonlyMap<Json, ExportedMessage>): JsonObject[] {
  const all = [...byId.values()];
  if (!all.some(({ parent }) => parent !== undefined && byId.has(parent))) {
    return all.map(({ message }) => message);
  }
  const path: JsonObject[] = [];
  const seen = new Set<ExportedMessage>();
  // Older exports don't record the current branch: use the newest message.
  let at =
    byId.get(last) ?? all.reduce((one, other) => (timeOf(other) < timeOf(one) ? one : other));
  while (!seen.has(at)) {
    seen.add(at);
    path.push(at.message);
    at = byId.get(at.parent ?? null) ?? at;
  }
  return path.reverse();
}

/** A Unix time or a date; two of the same kind can be compared as strings. */
function timeOf({ message }: ExportedMessage): string {
  return String(message['create_time'] ?? message['timestamp'] ?? message['created_at'] ?? '');
}

/** Alternating user and assistant turns, starting with the user, as templates require. */
function turnsOf(path: readonly JsonObject[]): Turn[] {
  const turns: { role: string; content: string }[] = [];
  for (const message of path) {
    const role = speakers.get(
      objectIn(message, 'author')?.['role'] ?? message['role'] ?? message['sender'],
    );
    const content = isHidden(message) ? '' : withoutMarks(textOf(message)).trim();
    const before = turns.at(-1);
    if (role === undefined || content === '') continue;
    if (before?.role === role) before.content += `\n\n${content}`;
    else if (before !== undefined || role === 'user') turns.push({ role, content });
  }
  return turns;
}

function isHidden(message: JsonObject): boolean {
  const { recipient = null } = message;
  const isForTool = recipient !== null && recipient !== 'all';
  const mark = 'is_visually_hidden_from_conversation';
  return isForTool || objectIn(message, 'metadata')?.[mark] === true;
}

function textOf(message: JsonObject): string {
  const { content = null, text } = message;
  if (typeof content === 'string') return content;
  // Older exports of Claude have only a text.
  const isBare = content === null || (Array.isArray(content) && content.length === 0);
  if (isBare) return typeof text === 'string' ? text : '';
  const parts = isJsonObject(content) ? content['parts'] : content;
  return Array.isArray(parts) ? parts.map(partText).filter(Boolean).join('\n') : '';
}

/** Parts with a text that somebody said or wrote. */
const spoken: ReadonlySet<Json | undefined> = new Set([
  'text',
  'voice_note',
  'audio_transcription',
]);

function partText(part: Json): string {
  if (!isJsonObject(part)) return typeof part === 'string' ? part : '';
  const { text } = part;
  return typeof text === 'string' && spoken.has(part['type'] ?? part['content_type']) ? text : '';
}

/** Strips citation markers (ChatGPT), and reasoning and tool calls (Open WebUI). */
function withoutMarks(text: string): string {
  const stripped = text.replace(
    /\ue200(?:entity\ue202\["[^"\ue200\ue201]*","([^"\ue200\ue201]*)")?[^\ue200\ue201]*\ue201/g,
    '$1',
  );
  return without(without(stripped, '<details type="', '</details>'), '<think>', '</think>');
}

function without(text: string, begin: string, end: string): string {
  const kept: string[] = [];
  let from = 0;
  for (;;) {
    const start = text.indexOf(begin, from);
    const stop = start < 0 ? -1 : text.indexOf(end, start);
    if (stop < 0) return kept.join('') + text.slice(from);
    kept.push(text.slice(from, start));
    from = stop + end.length;
  }
}

function objectIn(value: JsonObject, key: string): JsonObject | undefined {
  const found = value[key];
  return isJsonObject(found) ? found : undefined;
}
