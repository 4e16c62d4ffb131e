/** Answers questions greedily, with continuous batching. */

import { argmax, type LanguageModel, SEQUENCES, toBatch } from './language-model.ts';

interface Question {
  readonly question: string;
  /** The text that the answer must begin with. It counts as part of the prompt. */
  readonly answerPrefix?: string;
}

export interface Answer<Request> {
  readonly request: Request;
  readonly prompt: Int32Array;
  /** The last one is an end token, unless the answer has reached the limit. */
  readonly tokens: readonly number[];
}

interface Generation<Request> extends Answer<Request> {
  readonly tokens: number[];
  readonly sequence: number;
  /** The next token to decode, and its position. */
  token: number;
  position: number;
}

/** Yields the answers in the order in which they end. */
export function* generateAnswers<Request extends Question>(
  model: LanguageModel,
  requests: readonly Request[],
  tokensMax: number,
): Generator<Answer<Request>> {
  const waiting = [...requests];
  let running = waiting.splice(0, SEQUENCES).map((request, at) => prefill(model, request, at));
  const isDone = ({ token, tokens }: Generation<Request>): boolean =>
    model.isEnd(token) || tokens.length === tokensMax;
  while (running.length > 0) {
    const tokens = model.decode(running, 0).map(argmax);
    for (const [at, generation] of running.entries()) {
      generation.token = tokens[at] ?? 0;
      generation.position++;
      generation.tokens.push(generation.token);
    }
    yield* running.filter(isDone);
    running = running.flatMap((generation) => {
      if (!isDone(generation)) return generation;
      const next = waiting.shift();
      return next === undefined ? [] : prefill(model, next, generation.sequence);
    });
  }
}

/** Decodes the prompt except for its last token, which joins the next batch. */
function prefill<Request extends Question>(
  model: LanguageModel,
  request: Request,
  sequence: number,
): Generation<Request> {
  const messages = [
    // Some templates put today's date into their default system prompt.
    { role: 'system', content: 'You are a helpful assistant.' },
    { role: 'user', content: request.question },
  ];
  const prompt = model.tokenizeChat(messages, request.answerPrefix ?? '');
  const position = prompt.length - 1;
  model.truncate(sequence, 0);
  model.decode(toBatch(prompt.subarray(0, position), sequence), position);
  return { request, prompt, sequence, tokens: [], token: prompt[position] ?? 0, position };
}
