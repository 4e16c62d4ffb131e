/**
 * Answers a multiple-choice task with the choice that has the highest log probability per token.
 * A batch holds the choices of several tasks as a prefix tree, so a token that they share is decoded once.
 */

import {
  argmax,
  type BatchEntry,
  type ContextOptions,
  countSharedTokens,
  type LanguageModel,
} from './language-model.ts';
import type { TaskResult } from './results.ts';
import type { MultipleChoiceTask } from './task-sets.ts';

/** Each choice is a sequence. */
export const MULTIPLE_CHOICE_CONTEXT: ContextOptions = {
  tokens: 16384,
  sequences: 96,
  kvCache: 'unified',
};

/** The tokens of a question and one of its choices. Those from `first` on are scored. */
export interface Continuation {
  readonly tokens: Int32Array;
  readonly first: number;
}

interface TreeNode extends BatchEntry {
  readonly sequences: number[];
  needsLogits: boolean;
  readonly children: Map<number, TreeNode>;
}

export function* runMultipleChoice(
  model: LanguageModel,
  tasks: readonly MultipleChoiceTask[],
): Generator<TaskResult> {
  const choicesMax = Math.max(...tasks.map(({ choices }) => choices.length));
  const batchTasks = Math.max(1, Math.floor(model.context.sequences / choicesMax));
  // Questions that begin alike then share a batch.
  const sorted = tasks.toSorted((a, b) => (a.query < b.query ? -1 : 1));
  for (let start = 0; start < sorted.length; start += batchTasks) {
    const batch = sorted.slice(start, start + batchTasks);
    const continuations = batch.flatMap((task) => tokenizeChoices(model, task));
    const scores = scoreContinuations(model, continuations);
    for (const { id, choices, gold } of batch) {
      const chosen = argmax(scores.splice(0, choices.length));
      // A few tasks repeat a choice.
      yield { id, isCorrect: choices[chosen] === choices[gold] };
    }
  }
}

/** Scoring starts where the choices differ. */
function tokenizeChoices(model: LanguageModel, task: MultipleChoiceTask): Continuation[] {
  const texts = task.choices.map((choice) => model.tokenize(`${task.query}\nAnswer: ${choice}`));
  const first = countSharedTokens(texts);
  return texts.map((tokens) => ({ tokens, first }));
}

/** Returns the mean log probability of each continuation's scored tokens. */
export function scoreContinuations(
  model: LanguageModel,
  continuations: readonly Continuation[],
): number[] {
  const paths = buildPrefixTree(continuations);
  const batch = [...new Set(paths.flat())];
  model.clearCache();
  const rows = model.decode(batch);
  const outputs = batch.filter(({ needsLogits }) => needsLogits);
  return continuations.map(({ tokens, first }, sequence) => {
    const scores = (paths[sequence] ?? []).slice(first - 1).map((node) => {
      const logits = rows[outputs.indexOf(node)] ?? new Float32Array();
      return logProbability(logits, tokens[node.position + 1] ?? 0);
    });
    return scores.reduce((sum, score) => sum + score, 0) / scores.length;
  });
}

/** Returns the nodes of each continuation. Its last token predicts nothing, and has none. */
function buildPrefixTree(continuations: readonly Continuation[]): TreeNode[][] {
  const roots = new Map<number, TreeNode>();
  return continuations.map(({ tokens, first }, sequence) => {
    const path: TreeNode[] = [];
    for (const [position, token] of tokens.subarray(0, -1).entries()) {
      const siblings = path.at(-1)?.children ?? roots;
      const node: TreeNode = siblings.get(token) ?? {
        token,
        position,
        sequences: [],
        needsLogits: false,
        children: new Map(),
      };
      siblings.set(token, node);
      node.sequences.push(sequence);
      node.needsLogits ||= position >= first - 1;
      path.push(node);
    }
    return path;
  });
}

function logProbability(logits: Float32Array, token: number): number {
  const own = logits[token] ?? 0;
  let sum = 0;
  for (const logit of logits) sum += Math.exp(logit - own);
  return -Math.log(sum);
}
