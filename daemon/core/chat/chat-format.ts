/**
 * Infers a chat format from sample conversations.
 *
 *   the template's output for marked messages + the vocabulary ──▶ inferChatFormat ──▶ ChatFormat
 */

import { FaultError } from '../../../proto/fault.ts';
import type { ChatDelimiters, ChatFormat, ChatMessage } from '../../../proto/reports/gguf-model.ts';

/** Runs a chat template. @throws FaultError if the template refuses the messages */
export type RenderChat = (messages: readonly ChatMessage[], addGenerationPrompt: boolean) => string;

export interface ChatTokens {
  /** As in ChatFormat. */
  readonly bos: string;
  /** The tokens that the file declares as the end of a text or a turn. */
  readonly ends: readonly string[];
  readonly specials: readonly string[];
}

// No template contains these words.
const system: ChatMessage = { role: 'system', content: 'QuantdSystem' };
const question = (turn: number): ChatMessage => ({
  role: 'user',
  content: `QuantdQuestion${turn}`,
});
const answer = (turn: number): ChatMessage => ({
  role: 'assistant',
  content: `QuantdAnswer${turn}`,
});
const ONE_TURN = [question(1)];
const THREE_TURNS = [question(1), answer(1), question(2), answer(2), question(3)];

/** @throws FaultError if the template refuses a plain conversation */
export function inferChatFormat(render: RenderChat, tokens: ChatTokens): ChatFormat {
  const { bos } = tokens;
  const sample = (messages: readonly ChatMessage[]) => {
    const text = render(messages, true);
    return { messages, prompt: text.startsWith(bos) ? text.slice(bos.length) : text };
  };
  const [short, long] = [sample(ONE_TURN), sample(THREE_TURNS)];
  const [beforeUser = '', userToAssistant = '', assistantToUser = '', , , generationPrompt = ''] =
    splitAtMessages(long.prompt, THREE_TURNS);
  // Some templates refuse or drop a system prompt. It then opens the user's first message.
  const withSystem = unlessRefused(() => sample([system, ...ONE_TURN]));
  const hasSystem = withSystem?.prompt.includes(system.content) === true;
  const [beforeSystem = beforeUser, systemToUser = '\n\n'] = hasSystem
    ? splitAtMessages(withSystem.prompt, withSystem.messages)
    : [];
  const delimiters = {
    beforeUser,
    beforeSystem,
    systemToUser,
    userToAssistant,
    assistantToUser,
    generationPrompt,
  };
  const samples = [short, long, ...(hasSystem ? [withSystem] : [])];
  const isExact = samples.every(({ messages, prompt }) => join(messages, delimiters) === prompt);
  const finished = unlessRefused(() => render([question(1), answer(1)], false)) ?? '';
  const [, afterAnswer = ''] = splitAtMessages(finished, [answer(1)]);
  const stop = findStop(afterAnswer.trim() || assistantToUser.trim(), tokens.specials);
  return {
    samples,
    delimiters: isExact ? delimiters : undefined,
    bos,
    stops: [...new Set([stop ?? '', ...tokens.ends])].filter((text) => text !== ''),
  };
}

/** The text before, between and after the messages; empty if one of them is missing. */
function splitAtMessages(prompt: string, messages: readonly ChatMessage[]): string[] {
  const pieces = [];
  let from = 0;
  for (const { content } of messages) {
    const at = prompt.indexOf(content, from);
    if (at < 0) return [];
    pieces.push(prompt.slice(from, at));
    from = at + content.length;
  }
  return [...pieces, prompt.slice(from)];
}

function join(messages: readonly ChatMessage[], delimiters: ChatDelimiters): string {
  const start = messages[0]?.role === 'system' ? delimiters.beforeSystem : delimiters.beforeUser;
  const after = {
    system: delimiters.systemToUser,
    user: delimiters.userToAssistant,
    assistant: delimiters.assistantToUser,
  };
  const turns = messages.map(({ role, content }, index) => {
    return content + (index === messages.length - 1 ? delimiters.generationPrompt : after[role]);
  });
  return start + turns.join('');
}

/** The special token that follows an answer. A fine-tune often ends with one that its config does not declare. */
function findStop(afterAnswer: string, specials: readonly string[]): string | undefined {
  const [stop] = specials
    .filter((text) => text.trim() !== '' && afterAnswer.startsWith(text))
    .sort((a, b) => b.length - a.length);
  // In gpt-oss it also ends the reasoning, and the answer follows.
  return stop === '<|end|>' && specials.includes('<|return|>') ? undefined : stop;
}

function unlessRefused<Result>(work: () => Result): Result | undefined {
  try {
    return work();
  } catch (error) {
    if (error instanceof FaultError) return undefined;
    throw error;
  }
}
