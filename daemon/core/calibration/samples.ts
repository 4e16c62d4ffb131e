/**
 * Reads the conversations of a calibration file, for a chat template.
 *
 *   blocks of bytes ──▶ SampleReader ──▶ Sample[] ──▶ a chat template (adapters/text/chat-template.ts)
 *
 * JSON, CSV and Parquet are detected from the first bytes. Any other file is plain text, in which each
 * paragraph is one user message. Read next: row-filter.ts.
 */

import { decodeLeniently } from '../../../proto/encoding/decode-text.ts';
import { FaultError } from '../../../proto/fault.ts';
import { type Json, type JsonObject, parseJson } from '../checkpoint/json.ts';
import { isMessage, isSampleColumn } from './conversation.ts';
import { calibrationFaults as faults } from './faults.ts';
import { type Fail, JsonParts } from './json-parts.ts';
import type { RowFilter, RowSample } from './row-filter.ts';
import { type Label, labelOf } from './text-blend.ts';
import { hasQuestionAndAnswer } from './training-row.ts';

export interface Sample extends RowSample {
  /** For messages: `line 3`, or `sample 3` of a list; undefined for a whole file. */
  readonly place?: string;
  readonly label?: Label;
}

export type TableFormat =
  { readonly name: 'CSV'; readonly delimiter: string } | { readonly name: 'Parquet' };
export type SampleFormat = TableFormat | { readonly name: 'JSON' };

/**
 * The format of a file that starts with these bytes; undefined for plain text. The file name is ignored, so
 * that a release can be reproduced with a renamed copy.
 */
export function sampleFormatOf(head: Uint8Array): SampleFormat | undefined {
  const text = decodeLeniently(head);
  if (text.startsWith('PAR1') && head.includes(0)) return { name: 'Parquet' };
  if (/^\s*[{[]/.test(text)) return { name: 'JSON' };
  const [, named, header = ''] = /^(?:sep=(.)[\r\n]+)?(.*)/.exec(text) ?? [];
  const delimiter = named ?? /[,;\t]/.exec(header)?.[0] ?? ',';
  const columns = header
    .toLowerCase()
    .split(delimiter)
    .map((name) => name.trim().replace(/^"(.*)"$/, '$1'));
  const hasText = columns.some(isSampleColumn) || hasQuestionAndAnswer(columns);
  return hasText ? { name: 'CSV', delimiter } : undefined;
}

/** The samples in a row of a table. @throws FaultError QD-8409 */
export function samplesOfRow(
  file: string,
  row: JsonObject,
  number: number,
  filter: RowFilter,
): Sample[] {
  const place = `row ${number}`;
  const fail: Fail = (why) => {
    throw new FaultError(faults.badMessages, { file, why: `${place}: ${why}` });
  };
  return filter.read(row, place, fail).map((sample) => ({ ...sample, place }));
}

/** A streaming reader of JSON samples that retains nothing it has read. */
export class SampleReader {
  readonly #file: string;
  readonly #parts: JsonParts;
  readonly #filter: RowFilter;
  #count = 0;

  /** @param file as the user wrote it */
  constructor(file: string, filter: RowFilter) {
    this.#filter = filter;
    this.#file = file;
    this.#parts = new JsonParts(
      (first) => first.trim() === '' || isMessage(parse(first, () => ({}))),
      (why) => this.#refuse(why),
    );
  }

  /** The samples that end in this block. @throws FaultError QD-8409 with the place */
  *push(block: Uint8Array): Generator<Sample> {
    for (const { text, place } of this.#parts.push(block)) {
      const fail: Fail = (why) => this.#refuse(`${place}: ${why}`);
      const value = parse(text, fail);
      for (const sample of this.#filter.read(value, place, fail)) {
        this.#count++;
        yield { ...sample, place, label: labelOf(value) };
      }
    }
  }

  /** @throws FaultError QD-8409 if the file ends inside a value, QD-8410 if it had no samples */
  end(): void {
    this.#parts.end();
    this.#filter.end();
    if (this.#count === 0) throw new FaultError(faults.noSamples, { file: this.#file });
  }

  #refuse(why: string): never {
    throw new FaultError(faults.badMessages, { file: this.#file, why });
  }
}

/** JSON.parse is six times faster than parseJson, which can explain an error without quoting the text. */
function parse(text: string, fail: (why: string) => Json): Json {
  try {
    return JSON.parse(text);
  } catch {
    return parseJson(text, {
      depthMax: Number.POSITIVE_INFINITY,
      fail: ({ why }) => fail(why) as never,
    });
  }
}

/** A user message for each paragraph, without the line break at its end. @throws FaultError QD-8410 */
export function* paragraphsOf(file: string, text: string): Generator<Sample> {
  let lines: string[] = [];
  let hasSamples = false;
  for (let [at, line] = [0, 1]; at <= text.length; line++) {
    const end = text.indexOf('\n', at);
    const stop = end < 0 ? text.length : end;
    const content = text.slice(at, stop).replace(/\r$/, '');
    at = stop + 1;
    const isBlank = content.trim() === '';
    if (!isBlank) lines.push(content);
    if (lines.length === 0 || !(isBlank || at > text.length)) continue;
    const start = line - lines.length + (isBlank ? 0 : 1);
    yield { place: `line ${start}`, content: [{ role: 'user', content: lines.join('\n') }] };
    lines = [];
    hasSamples = true;
  }
  if (!hasSamples) throw new FaultError(faults.noSamples, { file });
}
