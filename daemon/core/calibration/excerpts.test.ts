import { expect, test } from 'vitest';
import { hasEnoughTokens, selectSamples, takeExcerpts } from './excerpts.ts';

/** Each id is 10,000 × its sample + its position. */
const samplesOf = (lengths: readonly number[]): Int32Array[] =>
  lengths.map((length, sample) => Int32Array.from({ length }, (_, at) => 10_000 * sample + at));
const lengthsOf = (parts: readonly Int32Array[]): number[] => parts.map(({ length }) => length);

test('shortens the longest samples, and keeps the others whole', () => {
  expect(lengthsOf(takeExcerpts(samplesOf([50, 900, 400, 120]), 570))).toEqual([50, 200, 200, 120]);
});

test('keeps all samples whole if they have too few tokens', () => {
  const samples = samplesOf([30, 500]);
  expect(takeExcerpts(samples, 1000)).toEqual(samples);
});

test('takes evenly spaced samples instead of very short excerpts', () => {
  const [selected = []] = selectSamples(samplesOf(Array(12).fill(500)), 384);
  expect(hasEnoughTokens(selected, 384)).toBe(true);
  const excerpts = takeExcerpts(selected, 384);
  expect(excerpts.map(([id = 0]) => Math.floor(id / 10_000))).toEqual([0, 3, 6, 9]);
  expect(lengthsOf(excerpts)).toEqual([96, 96, 96, 96]);
});

test('selects more samples if some are short, and at last all', () => {
  const selections = [...selectSamples(samplesOf([10, 500, 500, 500]), 192)];
  expect(selections.map(({ length }) => length)).toEqual([2, 3, 4]);
  expect(selections.map((each) => hasEnoughTokens(each, 192))).toEqual([false, true, true]);
});

test('excerpts come from the start, the middle and the end of samples', () => {
  const starts = takeExcerpts(samplesOf(Array(8).fill(800)), 800).map(([id = 0]) => id % 10_000);
  expect(starts.toSorted((a, b) => a - b)).toEqual([0, 100, 200, 300, 400, 500, 600, 700]);
});
