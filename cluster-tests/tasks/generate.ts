/** Answers chats greedily, with continuous batching. */

import {
  argmax,
  type BatchEntry,
  type ChatMessage,
  type ContextOptions,
  countSharedTokens,
  type LanguageModel,
} from './language-model.ts';

const SEQUENCE_TOKENS = 1024;
const PREFILL_GROUP_SIZE = 12;

interface Chat {
  readonly messages: readonly ChatMessage[];
  /** The text that the answer must begin with. It counts as part of the prompt. */
  readonly answerPrefix?: string;
}

export interface Answer<Request = unknown> {
  readonly request: Request;
  readonly prompt: Int32Array;
  /** The last one is an end token, unless the answer was cut off. */
  readonly tokens: number[];
}

export function createGenerationContext(sequences: number): ContextOptions {
  return { tokens: sequences * SEQUENCE_TOKENS, sequences, kvCache: 'per-sequence' };
}

/** Yields the answers in the order in which they end. */
export function* generateAnswers<Request extends Chat>(
  model: LanguageModel,
  requests: readonly Request[],
  shouldCutOff: (tokens: readonly number[]) => boolean,
): Generator<Answer<Request>> {
  const waiting = requests.map((request): Answer<Request> => {
    const prompt = model.tokenizeChat(request.messages, request.answerPrefix ?? '');
    return { request, prompt, tokens: [] };
  });
  // llama.cpp takes equally many tokens from each sequence of a batch, so a group needs similar lengths.
  waiting.sort((a, b) => b.prompt.length - a.prompt.length);
  const shared = countSharedTokens(waiting.map(({ prompt }) => prompt));
  // An answer's index is its sequence. The KV cache holds all of its tokens but the last.
  const running = waiting.splice(0, model.context.sequences);
  prefillAll(model, running, shared);
  while (running.length > 0) {
    const tokens = model.decode(running.map(toLastEntry)).map(argmax);
    // Backwards, so that an answer that moves to a lower sequence has its token already.
    for (const [sequence, answer] of [...running.entries()].reverse()) {
      const token = tokens[sequence] ?? 0;
      answer.tokens.push(token);
      if (!model.isEnd(token) && !shouldCutOff(answer.tokens)) continue;
      yield answer;
      const next = waiting.shift();
      if (next === undefined) {
        removeSequence(model, running, sequence);
      } else {
        running[sequence] = next;
        model.truncate(sequence, shared);
        prefill(model, toPromptEntries(next, sequence).slice(shared));
      }
    }
  }
}

/** Decodes the `shared` tokens only once. */
function prefillAll(model: LanguageModel, answers: readonly Answer[], shared: number): void {
  const prompts = answers.map(toPromptEntries);
  prefill(model, prompts[0]?.slice(0, shared) ?? []);
  for (let sequence = 1; sequence < prompts.length; sequence++) model.copySequence(0, sequence);
  for (let start = 0; start < prompts.length; start += PREFILL_GROUP_SIZE) {
    const group = prompts.slice(start, start + PREFILL_GROUP_SIZE);
    const batch = group.flatMap((entries) => entries.slice(shared));
    prefill(model, batch);
  }
}

function prefill(model: LanguageModel, batch: readonly BatchEntry[]): void {
  if (batch.length > 0) model.decode(batch);
}

function toPromptEntries({ prompt }: Answer, sequence: number): BatchEntry[] {
  return [...prompt.subarray(0, -1)].map((token, position) => ({
    token,
    position,
    sequences: [sequence],
    needsLogits: false,
  }));
}

function toLastEntry({ prompt, tokens }: Answer, sequence: number): BatchEntry {
  return {
    token: tokens.at(-1) ?? prompt.at(-1) ?? 0,
    position: prompt.length + tokens.length - 1,
    sequences: [sequence],
    needsLogits: true,
  };
}

/** Moves the last sequence into the gap, because llama.cpp splits a batch at every gap. */
function removeSequence(model: LanguageModel, running: Answer[], sequence: number): void {
  const last = running.pop();
  if (last === undefined || sequence === running.length) return;
  model.copySequence(running.length, sequence);
  running[sequence] = last;
}
