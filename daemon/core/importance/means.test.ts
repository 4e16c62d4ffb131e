import { expect, test } from 'vitest';
import { estimateGram, MEANS_SPAN, meansOf } from './means.ts';

const numbersOf = ({ triangle }: { triangle: Uint8Array }): number[] => [
  ...new Float32Array(triangle.buffer),
];

test('for uncorrelated columns, the estimate is the mean of x xᵀ', () => {
  const rows = [1, 3].flatMap((a) => [-4, 0].flatMap((b) => [0.5, -0.5].map((c) => [a, b, c])));
  const sumOf = (of: (row: number[]) => number): number =>
    rows.reduce((sum, row) => sum + of(row), 0);
  const moment = (i: number, j: number): number =>
    sumOf((row) => (row[i] ?? 0) * (row[j] ?? 0)) / rows.length;
  const weights = Float32Array.from([0, 1, 2], (i) => moment(i, i));
  const sums = Float32Array.from([0, 1, 2], (i) => sumOf((row) => row[i] ?? 0));
  const means = meansOf({
    file: 'f',
    tensor: 't',
    sums,
    counts: Float32Array.of(rows.length),
    weights,
  });
  const expected = [0, 1, 2].flatMap((i) => [0, 1, 2].slice(0, i + 1).map((j) => moment(i, j)));
  // Adding 0 turns −0 into 0.
  expect(
    estimateGram(means, weights)
      .flatMap(numbersOf)
      .map((number) => number + 0),
  ).toEqual(expected);
});

test('each expert has its own count, and no mean exceeds its root mean square', () => {
  const entry = {
    file: 'f',
    tensor: 't',
    counts: Float32Array.of(2, 0, 4),
    weights: new Float32Array(6).fill(4),
  };
  const sums = Float32Array.of(2, -1e30, 7, 7, 2, 1e30);
  expect([...meansOf({ ...entry, sums })]).toEqual([1, -2, 0, 0, 0.5, 2]);
  expect(() => meansOf({ ...entry, sums: sums.with(5, Number.NaN) })).toThrow(/not finite/);
});

test('a span that no input reaches counts its columns alike', () => {
  const weights = new Float32Array(MEANS_SPAN + 2).fill(3, 0, MEANS_SPAN);
  const spans = estimateGram(new Float32Array(weights.length), weights);
  expect(spans.map(({ width }) => width)).toEqual([MEANS_SPAN, 2]);
  expect(spans.map(numbersOf)[1]).toEqual([1, 0, 1]);
});
