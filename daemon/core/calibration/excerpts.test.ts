import { expect, test } from 'vitest';
import { takeExcerpts } from './excerpts.ts';

/** Each id is 10,000 × its sample + its position. */
const samplesOf = (lengths: readonly number[]): Int32Array[] =>
  lengths.map((length, sample) => Int32Array.from({ length }, (_, at) => 10_000 * sample + at));
const lengthsOf = (parts: readonly Int32Array[]): number[] => parts.map(({ length }) => length);
const excerptsOf = (samples: readonly Int32Array[], tokens: number): Promise<Int32Array[]> =>
  takeExcerpts(
    samples.map((ids) => async () => ids),
    tokens,
  );

test('shortens the longest samples, and keeps the others whole', async () => {
  const excerpts = await excerptsOf(samplesOf([50, 900, 400, 120]), 570);
  expect(lengthsOf(excerpts)).toEqual([50, 200, 200, 120]);
});

test('keeps all samples whole if they have too few tokens', async () => {
  const samples = samplesOf([30, 500]);
  expect(await excerptsOf(samples, 1000)).toEqual(samples);
});

test('takes evenly spaced samples instead of very short excerpts, and tokenizes no others', async () => {
  const tokenized: number[] = [];
  const samples = samplesOf(Array(12).fill(500)).map((ids, at) => async () => {
    tokenized.push(at);
    return ids;
  });
  const excerpts = await takeExcerpts(samples, 384);
  expect(excerpts.map(([id = 0]) => Math.floor(id / 10_000))).toEqual([0, 3, 6, 9]);
  expect(lengthsOf(excerpts)).toEqual([96, 96, 96, 96]);
  expect(tokenized).toEqual([0, 3, 6, 9]);
});

test('excerpts come from the start, the middle and the end of samples', async () => {
  const excerpts = await excerptsOf(samplesOf(Array(8).fill(800)), 800);
  const starts = excerpts.map(([id = 0]) => id % 10_000);
  expect(starts.toSorted((a, b) => a - b)).toEqual([0, 100, 200, 300, 400, 500, 600, 700]);
});
