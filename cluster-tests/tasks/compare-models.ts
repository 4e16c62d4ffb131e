/** Runs a task file with several GGUFs, and prints a table. scripts/bench/bench-tasks.mjs is its command line. */

import { createHash } from 'node:crypto';
import { createReadStream, mkdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { createGenerationContext } from './generate.ts';
import type { ContextOptions, LanguageModel } from './language-model.ts';
import { MULTIPLE_CHOICE_CONTEXT, runMultipleChoice } from './multiple-choice.ts';
import { compareResults, ResultLog, type TaskResult } from './results.ts';
import { parseTaskSet, type TaskSet } from './task-sets.ts';
import { runWordProblems } from './word-problems.ts';

export interface Comparison {
  /** The first is the baseline. */
  readonly models: readonly string[];
  readonly taskFile: string;
  readonly taskCount: number | undefined;
  readonly workFolder: string;
  /** How many answers are generated at a time. */
  readonly parallel: number;
  readonly openModel: (file: string, context: ContextOptions) => LanguageModel;
}

const HEADINGS = ['file', 'accuracy', 'difference', 'lost', 'gained', 'tokens', 'unfinished'];

/** Yields the lines of a Markdown table as its results arrive. */
export async function* compareModels(comparison: Comparison): AsyncGenerator<string> {
  const { models, taskFile, taskCount } = comparison;
  const set = parseTaskSet(readFileSync(taskFile, 'utf8'), taskCount);
  yield `${basename(taskFile)}: ${set.tasks.length} tasks\n`;
  yield `| ${HEADINGS.join(' | ')} |`;
  yield `|${'---|'.repeat(HEADINGS.length)}`;
  let baseline: TaskResult[] | undefined;
  for (const model of models) {
    const results = await runTasks(model, set, comparison);
    const solved = results.filter(({ isCorrect }) => isCorrect).length;
    const cells = [
      basename(model, '.gguf'),
      `${formatPercent(solved / results.length)} %`,
      ...(baseline ? formatDifference(results, baseline) : ['', '', '']),
      ...formatLengths(results),
    ];
    baseline ??= results;
    yield `| ${cells.join(' | ')} |`;
  }
}

/** Runs only the tasks that have no stored result for a model with these bytes. */
async function runTasks(
  file: string,
  set: TaskSet,
  { workFolder, parallel, openModel }: Comparison,
): Promise<TaskResult[]> {
  const hash = createHash('sha256');
  for await (const bytes of createReadStream(file, { highWaterMark: 2 ** 22 })) hash.update(bytes);
  mkdirSync(workFolder, { recursive: true });
  const log = new ResultLog(join(workFolder, `${hash.digest('hex')}.jsonl`));
  const isPending = ({ id }: { readonly id: string }): boolean => log.get(id) === undefined;
  if (set.tasks.some(isPending)) {
    const model = openModel(
      file,
      set.kind === 'multiple-choice' ? MULTIPLE_CHOICE_CONTEXT : createGenerationContext(parallel),
    );
    const results =
      set.kind === 'multiple-choice'
        ? runMultipleChoice(model, set.tasks.filter(isPending))
        : runWordProblems(model, set.tasks.filter(isPending));
    for (const result of results) log.add(result);
    model.close();
  }
  return set.tasks.flatMap(({ id }) => log.get(id) ?? []);
}

function formatPercent(share: number): string {
  return (100 * share).toFixed(1);
}

function formatDifference(
  results: readonly TaskResult[],
  baseline: readonly TaskResult[],
): string[] {
  const { mean, standardError, lost, gained } = compareResults(results, baseline);
  const change = `${mean < 0 ? '−' : '+'}${formatPercent(Math.abs(mean))}`;
  return [`${change} ± ${formatPercent(standardError)}`, String(lost), String(gained)];
}

/** The mean length of the finished answers, and the number of the others. */
function formatLengths(results: readonly TaskResult[]): string[] {
  const generations = results.flatMap(({ generation }) => generation ?? []);
  if (generations.length === 0) return ['', ''];
  const finished = generations.filter(({ isTruncated }) => !isTruncated);
  const tokens = finished.reduce((sum, generation) => sum + generation.tokens, 0);
  const mean = finished.length === 0 ? '' : (tokens / finished.length).toFixed(0);
  return [mean, String(generations.length - finished.length)];
}
