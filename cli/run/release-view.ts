/** The end of a release or an update as text. It lists each file once, and ends with the folder or the address. */

import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import {
  renderContribution,
  renderOutputs,
  renderRelease,
  renderSeconds,
  renderWork,
} from '../views/run-view.ts';
import { renderScores } from '../views/score-view.ts';

export class ReleaseView {
  #outputs: EventOf<'output'>[] = [];
  #scores: EventOf<'score'>[] = [];
  #release: EventOf<'release'> | undefined;
  /** Whether the lines so far have said everything. */
  #isComplete = false;

  /** @returns the files of a batch, which come before its upload */
  note(event: RunEvent, columns: number | undefined): string[] {
    if (event.type === 'output') this.#outputs.push(event);
    if (event.type === 'score') this.#scores.push(event);
    if (event.type === 'release') this.#release = event;
    if (event.type === 'update') this.#isComplete = true;
    if (event.type === 'moves') [this.#outputs, this.#scores] = [[], []];
    if (event.type !== 'published') return [];
    const lines = this.#renderFiles(columns);
    [this.#outputs, this.#scores, this.#release, this.#isComplete] = [[], [], undefined, true];
    return lines;
  }

  /** Undefined if the run was neither a release nor an update. */
  renderEnding(done: EventOf<'done'>, columns: number | undefined): string[] | undefined {
    if (this.#release === undefined) return this.#isComplete ? [] : undefined;
    return [
      ...this.#renderFiles(columns),
      ...renderWork(done),
      ...renderContribution(done),
      renderSeconds(done),
      ...renderRelease(this.#release),
    ];
  }

  /** The table of scores has the size of each type, so the other one has only the files that it lacks. */
  #renderFiles(columns: number | undefined): string[] {
    const stemOf = (file: string): string => file.replace(/-\d{5}-of-\d{5}\.gguf$/, '');
    const scored = new Set(this.#scores.map(({ file }) => stemOf(file)));
    const others = this.#outputs
      .filter(({ file, machine }) => machine !== undefined || !scored.has(stemOf(file)))
      .toSorted((a, b) => (a.file < b.file ? -1 : 1));
    const lines = [
      ...renderScores(this.#scores),
      ...(others.length === 0 ? [] : ['', ...renderOutputs(others, columns || undefined)]),
    ];
    return lines.length === 0 ? [] : [...lines, ''];
  }
}
