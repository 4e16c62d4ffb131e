/** Answers a multiple-choice task with the choice that has the highest log probability per token. */

import { argmax, type LanguageModel, toBatch } from './language-model.ts';
import type { TaskResult } from './results.ts';
import type { MultipleChoiceTask } from './task-sets.ts';

export function* runMultipleChoice(
  model: LanguageModel,
  tasks: readonly MultipleChoiceTask[],
): Generator<TaskResult> {
  for (const { id, query, choices, gold } of tasks) {
    const texts = choices.map((choice) => model.tokenize(`${query}\nAnswer: ${choice}`));
    // A few tasks repeat a choice.
    yield { id, isCorrect: choices[argmax(scoreEndings(model, texts))] === choices[gold] };
  }
}

/** Returns the mean log probability of each text's tokens after the prefix that all texts share. */
function scoreEndings(model: LanguageModel, texts: readonly Int32Array[]): number[] {
  const shared = countSharedTokens(texts);
  return texts.map((tokens, index) => {
    const cached = index === 0 ? 0 : shared - 1;
    model.truncate(0, cached);
    const rows = model.decode(toBatch(tokens, 0).slice(cached, -1), shared - 1 - cached);
    const scores = rows.map((logits, at) => logProbability(logits, tokens[shared + at] ?? 0));
    return scores.reduce((sum, score) => sum + score, 0) / scores.length;
  });
}

/** Leaves at least one token of each text to be scored. */
function countSharedTokens(texts: readonly Int32Array[]): number {
  const limit = Math.min(...texts.map(({ length }) => length)) - 1;
  let count = 0;
  while (count < limit && texts.every((tokens) => tokens[count] === texts[0]?.[count])) count++;
  return count;
}

function logProbability(logits: Float32Array, token: number): number {
  const own = logits[token] ?? 0;
  return -Math.log(logits.reduce((sum, logit) => sum + Math.exp(logit - own), 0));
}
