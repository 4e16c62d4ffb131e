/** Answers word problems zero-shot and greedily, with continuous batching. */

import { argmax, type LanguageModel, SEQUENCES, toBatch } from './language-model.ts';
import type { TaskResult } from './results.ts';
import { extractAnswer, type WordProblem } from './task-sets.ts';

const INSTRUCTION = 'Solve this step by step, and end with "The answer is" and the number.';
const ANSWER_TOKENS_MAX = 512;

interface Generation {
  readonly problem: WordProblem;
  readonly sequence: number;
  readonly answer: number[];
  /** The next token to decode, and its position. */
  token: number;
  position: number;
}

export function* runWordProblems(
  model: LanguageModel,
  problems: readonly WordProblem[],
): Generator<TaskResult> {
  const waiting = [...problems];
  let running = waiting.splice(0, SEQUENCES).map((problem, at) => prefill(model, problem, at));
  const isDone = ({ token, answer }: Generation): boolean =>
    model.isEnd(token) || answer.length === ANSWER_TOKENS_MAX;
  while (running.length > 0) {
    const tokens = model.decode(running, 0).map(argmax);
    for (const [at, generation] of running.entries()) {
      generation.token = tokens[at] ?? 0;
      generation.position++;
      generation.answer.push(generation.token);
    }
    yield* running.filter(isDone).map((generation) => grade(model, generation));
    running = running.flatMap((generation) => {
      if (!isDone(generation)) return generation;
      const next = waiting.shift();
      return next === undefined ? [] : prefill(model, next, generation.sequence);
    });
  }
}

/** Decodes the prompt except for its last token, which joins the next batch. */
function prefill(model: LanguageModel, problem: WordProblem, sequence: number): Generation {
  const prompt = model.tokenizeChat([
    // Some templates put today's date into their default system prompt.
    { role: 'system', content: 'You are a helpful assistant.' },
    { role: 'user', content: `${problem.question}\n\n${INSTRUCTION}` },
  ]);
  const position = prompt.length - 1;
  model.truncate(sequence, 0);
  model.decode(toBatch(prompt.subarray(0, position), sequence), position);
  return { problem, sequence, answer: [], token: prompt[position] ?? 0, position };
}

function grade(model: LanguageModel, { problem, answer, token }: Generation): TaskResult {
  const text = model.detokenize(answer);
  const isTruncated = !model.isEnd(token);
  return {
    id: problem.id,
    isCorrect: !isTruncated && extractAnswer(text) === extractAnswer(problem.answer),
    generation: { text, tokens: answer.length, isTruncated },
  };
}
