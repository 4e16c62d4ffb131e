/** Stores a model's result for each task as it arrives, and compares two models task by task. */

import { appendFileSync, existsSync, readFileSync, truncateSync } from 'node:fs';

export interface TaskResult {
  readonly id: string;
  readonly isCorrect: boolean;
  readonly generation?: {
    readonly text: string;
    readonly tokens: number;
    /** Whether the answer was cut off, in a loop or at the token limit. */
    readonly isTruncated: boolean;
  };
}

export class ResultLog {
  readonly #path: string;
  readonly #results = new Map<string, TaskResult>();

  constructor(path: string) {
    this.#path = path;
    if (!existsSync(path)) return;
    // A crash may have left half a line.
    truncateSync(path, readFileSync(path).lastIndexOf('\n') + 1);
    for (const line of readFileSync(path, 'utf8').split('\n').slice(0, -1)) {
      const result = JSON.parse(line) as TaskResult;
      this.#results.set(result.id, result);
    }
  }

  get(id: string): TaskResult | undefined {
    return this.#results.get(id);
  }

  add(result: TaskResult): void {
    appendFileSync(this.#path, `${JSON.stringify(result)}\n`);
    this.#results.set(result.id, result);
  }
}

export interface PairedDifference {
  /** The change in accuracy, from −1 to 1. */
  readonly mean: number;
  readonly standardError: number;
  /** The number of tasks that only this model solves. */
  readonly gained: number;
  /** The number of tasks that only the baseline solves. */
  readonly lost: number;
}

/** Both lists have the same tasks in the same order. */
export function compareResults(
  results: readonly TaskResult[],
  baseline: readonly TaskResult[],
): PairedDifference {
  const flips = results.filter(({ isCorrect }, at) => isCorrect !== baseline[at]?.isCorrect);
  const gained = flips.filter(({ isCorrect }) => isCorrect).length;
  const lost = flips.length - gained;
  const count = results.length;
  const mean = (gained - lost) / count;
  const variance = (flips.length - count * mean ** 2) / (count - 1);
  return { mean, standardError: Math.sqrt(variance / count), gained, lost };
}
