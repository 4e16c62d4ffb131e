/** Answers word problems zero-shot, and grades the answers. */

import { generateAnswers } from './generate.ts';
import type { LanguageModel } from './language-model.ts';
import type { TaskResult } from './results.ts';
import { extractAnswer, type WordProblem } from './task-sets.ts';

const INSTRUCTION = 'Solve this step by step, and end with "The answer is" and the number.';
const ANSWER_TOKENS_MAX = 512;

export function* runWordProblems(
  model: LanguageModel,
  problems: readonly WordProblem[],
): Generator<TaskResult> {
  const requests = problems.map((problem) => ({
    ...problem,
    question: `${problem.question}\n\n${INSTRUCTION}`,
  }));
  for (const { request, tokens } of generateAnswers(model, requests, ANSWER_TOKENS_MAX)) {
    const text = model.detokenize(tokens);
    const isTruncated = !tokens.some(model.isEnd);
    yield {
      id: request.id,
      isCorrect: !isTruncated && extractAnswer(text) === extractAnswer(request.answer),
      generation: { text, tokens: tokens.length, isTruncated },
    };
  }
}
