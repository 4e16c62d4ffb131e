/**
 * Goal: the task benchmark picks fixed subsets, grades answers as a reader would, and resumes.
 * Method: handwritten answers, and differences that were computed by hand.
 */

import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { makeScratch } from '../support/quantd.ts';
import { compareResults, ResultLog } from './results.ts';
import { extractAnswer, parseTaskSet } from './task-sets.ts';
import { endsInLoop } from './word-problems.ts';

test.each([
  ['3 + 4 = 7\n#### 1,250', 1250],
  ['The answer is $18.50 for 3 days.', 18.5],
  ['The answer is 4. No, wait: the answer is -$6.', -6],
  ['So we get \\boxed{72} in 2 months', 72],
  ['That leaves 9 eggs.', 9],
  ['That leaves 12-5', 5],
  ['There are 8 of them, and the answer is unclear.', 8],
  ['Nobody knows.', undefined],
])('extracts the answer of %j', (text, answer) => {
  expect(extractAnswer(text)).toBe(answer);
});

test.each([
  [1, 63, false],
  [1, 64, true],
  [20, 63, false],
  [20, 64, true],
  [40, 119, false],
  [40, 120, true],
])('a cycle of %i tokens that fills %i is a loop: %s', (period, length, isLoop) => {
  const cycles = Array.from({ length }, (_, at) => at % period);
  expect(endsInLoop([100, 101, ...cycles])).toBe(isLoop);
});

test('a subset does not depend on the order or line endings of its file', () => {
  const lines = Array.from({ length: 20 }, (_, at) =>
    JSON.stringify({ question: `${at} + 1?`, answer: `#### ${at + 1}` }),
  );
  const { tasks } = parseTaskSet(`${lines.toReversed().join('\r\n')}\r\n`, 10);
  expect(tasks).toHaveLength(10);
  expect(parseTaskSet(lines.join('\n'), 5).tasks).toEqual(tasks.slice(0, 5));
});

test('rejects a multiple-choice task without a correct choice', () => {
  const line = JSON.stringify({ query: 'Which?', choices: ['a', 'b'], gold: 2 });
  expect(() => parseTaskSet(line)).toThrow('gold is not the index of a choice');
});

test('the standard error is that of the paired differences', () => {
  const parse = (marks: string) =>
    [...marks].map((mark, at) => ({ id: String(at), isCorrect: mark === '1' }));
  // The differences 1, 1, −1, 0, 0 have a sample variance of 0.7.
  expect(compareResults(parse('11010'), parse('00110'))).toEqual({
    mean: 0.2,
    standardError: expect.closeTo(Math.sqrt(0.7 / 5), 9),
    gained: 2,
    lost: 1,
  });
});

test('the result log survives a crash in the middle of a line', async () => {
  const scratch = await makeScratch('tasks');
  onTestFinished(() => scratch.remove());
  const path = join(scratch.path, 'results.jsonl');
  new ResultLog(path).add({ id: 'a', isCorrect: true });
  appendFileSync(path, '{"id":"b","isCo');
  new ResultLog(path).add({ id: 'c', isCorrect: false });
  const log = new ResultLog(path);
  expect(['a', 'b', 'c'].map((id) => log.get(id)?.isCorrect)).toEqual([true, undefined, false]);
});
