/** Skips and counts the empty and incomplete rows of a data set. */

import { type Corrections, uncorrectedNotice } from '../../../proto/corrections.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { Json } from '../checkpoint/json.ts';
import { type Content, conversationsOf, isIncomplete } from './conversation.ts';
import { calibrationFaults as faults } from './faults.ts';
import type { Fail } from './json-parts.ts';

// The rows of a spreadsheet, all of which Excel may export. Skipping them takes a few seconds.
const SKIPPED_ROWS_MAX = 2 ** 20;

export class RowFilter {
  readonly #file: string;
  readonly #isCorrected: boolean;
  #hasSamples = false;
  #hasKeptEmptyRows = false;
  #skipped = 0;
  #firstSkipped = '';

  /** @param file as the user wrote it */
  constructor(file: string, corrections: Corrections) {
    this.#file = file;
    this.#isCorrected = corrections.has('data-set-rows');
  }

  /** The samples in a row. @throws FaultError QD-8409 through `fail`, QD-8410 after too many empty rows */
  read(row: Json, place: string, fail: Fail): Content[] {
    const found = this.#isCorrected && isIncomplete(row) ? [] : conversationsOf(row, fail);
    const filled = found.filter((content) => !isEmpty(content));
    if (!this.#isCorrected) this.#hasKeptEmptyRows ||= filled.length < found.length;
    else if (filled.length === 0) this.#skip(place);
    const kept = this.#isCorrected ? filled : found;
    this.#hasSamples ||= kept.length > 0;
    return kept;
  }

  /** @throws FaultError QD-8409 if every row was skipped */
  end(): void {
    if (this.#hasSamples || this.#skipped === 0) return;
    const why = 'every row is empty, or lacks its prompt or its answer';
    throw new FaultError(faults.badMessages, { file: this.#file, why });
  }

  get notices(): string[] {
    if (this.#hasKeptEmptyRows) return [uncorrectedNotice('data-set-rows')];
    if (this.#skipped === 0) return [];
    const rows = this.#skipped === 1 ? 'row' : 'rows';
    const where = `${this.#skipped === 1 ? '' : 'the first is '}${this.#firstSkipped}`;
    return [`skipped ${this.#skipped} empty or incomplete ${rows} of ${this.#file} (${where})`];
  }

  #skip(place: string): void {
    this.#firstSkipped ||= place;
    if (++this.#skipped <= SKIPPED_ROWS_MAX) return;
    throw new FaultError(faults.noSamples, {
      file: this.#file,
      why: `it has more empty or incomplete rows than the limit of ${SKIPPED_ROWS_MAX}`,
      hint: 'remove those rows',
    });
  }
}

/** Whether a text is blank, or one side of a conversation says nothing. */
function isEmpty(content: Content): boolean {
  if (typeof content === 'string') return content.trim() === '';
  return ['user', 'assistant'].some((role) => {
    const turns = content.filter((message) => message.role === role);
    return turns.length > 0 && turns.every((turn) => !turn.tool_calls && isEmpty(turn.content));
  });
}
