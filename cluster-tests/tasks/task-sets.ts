/** Reads task files, picks their subsets, and grades numeric answers. */

import { createHash } from 'node:crypto';
import * as z from 'zod';

const multipleChoiceRow = z
  .object({ query: z.string(), choices: z.array(z.string()).min(2), gold: z.int().min(0) })
  .refine(({ choices, gold }) => gold < choices.length, 'gold is not the index of a choice');
const wordProblemRow = z.object({ question: z.string(), answer: z.string().regex(/#### -?\d/) });

interface Identified {
  /** The SHA-256 of the task's line. */
  readonly id: string;
}

export type MultipleChoiceTask = Identified & z.infer<typeof multipleChoiceRow>;
export type WordProblem = Identified & z.infer<typeof wordProblemRow>;

export type TaskSet =
  | { readonly kind: 'multiple-choice'; readonly tasks: readonly MultipleChoiceTask[] }
  | { readonly kind: 'word-problems'; readonly tasks: readonly WordProblem[] };

/**
 * Takes the tasks with the lowest ids, so a subset does not depend on any result, and contains every smaller one.
 * @param text JSON Lines, in the format of LLM Foundry's multiple-choice tasks or of GSM8K
 */
export function parseTaskSet(text: string, count = Infinity): TaskSet {
  const lines = new Set(text.split('\n').map((line) => line.trim()));
  lines.delete('');
  const rows = [...lines]
    .map((line) => ({ id: createHash('sha256').update(line).digest('hex'), line }))
    .sort((a, b) => (a.id < b.id ? -1 : 1))
    .slice(0, count);
  const parseAll = <Row>(schema: z.ZodType<Row>) =>
    rows.map(({ id, line }) => ({ id, ...schema.parse(JSON.parse(line)) }));
  const [first] = rows;
  if (first === undefined) throw new Error('a task file is empty');
  return 'choices' in JSON.parse(first.line)
    ? { kind: 'multiple-choice', tasks: parseAll(multipleChoiceRow) }
    : { kind: 'word-problems', tasks: parseAll(wordProblemRow) };
}

// A minus after a digit or letter is a subtraction or a hyphen.
const NUMBER = /(?:(?<![\w)])-\$?)?\d+(?:,\d{3})*(?:\.\d+)?/g;
const ANSWER_MARKER = /####|answer is|answer:|\\boxed/i;

/** Returns the first number after the last "the answer is" or similar, or else the last number. */
export function extractAnswer(text: string): number | undefined {
  const afterMarker = text.split(ANSWER_MARKER).slice(1).at(-1);
  const number = afterMarker?.match(NUMBER)?.[0] ?? text.match(NUMBER)?.at(-1);
  return number === undefined ? undefined : Number(number.replace(/[$,]/g, ''));
}
