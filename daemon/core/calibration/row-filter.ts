/** Turns the rows of a data set into samples, and reports what it skips or leaves out. */

import { FaultError } from '../../../proto/fault.ts';
import type { Json } from '../checkpoint/json.ts';
import type { ControlTokens } from './control-tokens.ts';
import { type Content, conversationsOf, isBlankRow } from './conversation.ts';
import { calibrationFaults as faults } from './faults.ts';
import type { Fail } from './json-parts.ts';
import { explainKeys, quoteKeys, readTrainingRow, type TrainingSample } from './training-row.ts';
import { UnusedFields } from './unused-fields.ts';

// The rows of a spreadsheet, all of which Excel may export. Skipping them takes a few seconds.
const SKIPPED_ROWS_MAX = 2 ** 20;

export interface RowSample extends TrainingSample {
  /** Reads only the basic fields of its row, for a template that cannot format the others. */
  readonly simplify?: () => Content | undefined;
}

export class RowFilter {
  readonly #file: string;
  readonly #tokens: ControlTokens | undefined;
  readonly #unused = new UnusedFields();
  readonly #counts = { samples: 0, prompts: 0, formatted: 0, media: 0, skipped: 0 };
  #firstSkipped: { readonly place: string; readonly keys: string } | undefined;

  /**
   * @param file as the user wrote it
   * @param tokens undefined if no text counts as formatted
   */
  constructor(file: string, tokens?: ControlTokens) {
    this.#file = file;
    this.#tokens = tokens;
  }

  /** The samples in a row. @throws FaultError QD-8409 through `fail`, QD-8410 after too many empty rows */
  read(row: Json, place: string, fail: Fail): readonly RowSample[] {
    const samples = this.#findSamples(row, fail);
    if (samples.length === 0) this.#skip(row, place);
    this.#counts.samples += samples.length;
    return samples;
  }

  /** @throws FaultError QD-8409 if every row was skipped */
  end(): void {
    if (this.#counts.samples > 0 || this.#firstSkipped === undefined) return;
    const { place, keys } = this.#firstSkipped;
    const why = `every row is empty or incomplete; ${place}: ${keys}`;
    throw new FaultError(faults.badMessages, { file: this.#file, why });
  }

  get notices(): string[] {
    const file = this.#file;
    const { prompts, formatted, media, skipped } = this.#counts;
    const rows = (count: number, kind = '') =>
      `${count} ${kind}${count === 1 ? 'row' : 'rows'} of ${file}`;
    const where = `${skipped === 1 ? '' : 'the first is '}${this.#firstSkipped?.place}`;
    const unused = quoteKeys(this.#unused.names);
    return [
      skipped > 0 && `skipped ${rows(skipped, 'empty or incomplete ')} (${where})`,
      prompts > 0 && `found no answer in ${rows(prompts)}, and used the prompt alone`,
      formatted > 0 &&
        `parsed the model's control tokens in ${rows(formatted, 'already formatted ')}`,
      media > 0 && `left out the images, video and audio in ${rows(media)}`,
      unused !== '' &&
        `the text in ${unused} of ${file} is not used; docs/calibration.md lists the keys that are`,
    ].filter((text) => text !== false);
  }

  #findSamples(row: Json, fail: Fail): readonly RowSample[] {
    if (isBlankRow(row)) return [];
    const counts = this.#counts;
    const found = readTrainingRow(row, this.#tokens, fail);
    // Among rows with answers, a prompt alone is an incomplete row.
    const hasAnswers = counts.samples > counts.prompts;
    const samples = found.samples.filter(
      ({ content, isPrompt }) => !isEmpty(content) && !(isPrompt && hasAnswers),
    );
    const [first] = samples;
    if (first === undefined) return [];
    this.#unused.add(found);
    counts.prompts += samples.filter(({ isPrompt }) => isPrompt).length;
    if (first.isFormatted) counts.formatted++;
    if (found.hasMedia) counts.media++;
    const simplify = () => unlessRefused(() => conversationsOf(row, fail))?.[0];
    return found.samples.length === 1 ? [{ ...first, simplify }] : samples;
  }

  #skip(row: Json, place: string): void {
    this.#firstSkipped ??= { place, keys: explainKeys(row) };
    if (++this.#counts.skipped <= SKIPPED_ROWS_MAX) return;
    throw new FaultError(faults.noSamples, {
      file: this.#file,
      why: `it has more empty or incomplete rows than the limit of ${SKIPPED_ROWS_MAX}`,
      hint: 'remove those rows',
    });
  }
}

function unlessRefused<Result>(read: () => Result): Result | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof FaultError) return undefined;
    throw error;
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
