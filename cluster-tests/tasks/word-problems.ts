/** Answers word problems two-shot, and grades the answers. */

import { generateAnswers } from './generate.ts';
import type { ChatMessage, LanguageModel } from './language-model.ts';
import type { TaskResult } from './results.ts';
import { extractAnswer, type WordProblem } from './task-sets.ts';

const ANSWER_TOKENS_MAX = 512;
const LOOP_TOKENS_MIN = 64;
const LOOP_REPEATS_MIN = 3;
/** A language model wrote the examples, which set the length and the ending of an answer. */
const FEW_SHOT_PROMPT: readonly ChatMessage[] = [
  { role: 'system', content: 'Solve each problem in a few short steps.' },
  {
    role: 'user',
    content: 'A shop has 4 boxes of 6 pens, and sells 9 pens. How many pens are left?',
  },
  {
    role: 'assistant',
    content: 'The shop has 4 * 6 = 24 pens.\nSo 24 - 9 = 15 pens are left.\nThe answer is 15.',
  },
  {
    role: 'user',
    content: 'A hat costs $8, and a cap costs half as much. How much do both cost?',
  },
  {
    role: 'assistant',
    content: 'A cap costs 8 / 2 = $4.\nSo both cost 8 + 4 = $12.\nThe answer is 12.',
  },
];

export function* runWordProblems(
  model: LanguageModel,
  problems: readonly WordProblem[],
): Generator<TaskResult> {
  const requests = problems.map((problem) => {
    const question: ChatMessage = { role: 'user', content: problem.question };
    return { ...problem, messages: [...FEW_SHOT_PROMPT, question] };
  });
  // Decoding loops to the limit would take most of the time for a file of 2 bits.
  const shouldCutOff = (tokens: readonly number[]): boolean =>
    tokens.length === ANSWER_TOKENS_MAX || endsInLoop(tokens);
  for (const { request, tokens } of generateAnswers(model, requests, shouldCutOff)) {
    const text = model.detokenize(tokens);
    const isTruncated = !tokens.some(model.isEnd);
    yield {
      id: request.id,
      isCorrect: !isTruncated && extractAnswer(text) === extractAnswer(request.answer),
      generation: { text, tokens: tokens.length, isTruncated },
    };
  }
}

export function endsInLoop(tokens: readonly number[]): boolean {
  if (tokens.length < LOOP_TOKENS_MIN) return false;
  for (let period = 1; period * LOOP_REPEATS_MIN <= tokens.length; period++) {
    const end = tokens.slice(-Math.max(LOOP_TOKENS_MIN, period * LOOP_REPEATS_MIN));
    if (end.slice(period).every((token, at) => token === end[at])) return true;
  }
  return false;
}
