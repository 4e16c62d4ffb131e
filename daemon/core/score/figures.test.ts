/**
 * Goal: a standard error says how much a figure varies between texts, also if neighbouring tokens are alike.
 * Method: many drawn texts; the spread of each figure over them, beside its mean error.
 */

import { expect, test } from 'vitest';
import { scoreOf, trimmedDivergence } from './figures.ts';

let state = 1;
function draw(): number {
  state = (state * 48_271) % 2_147_483_647;
  return state / 2_147_483_647;
}

const scores = Array.from({ length: 100 }, () => {
  const numbers = new Float32Array(4 * 2048);
  let level = 0;
  for (let token = 0; token < 2048; token++) {
    if (token % 7 === 0) level = -Math.log(draw());
    numbers.set([1, level * (1 + draw()), level - draw(), Number(level < 1)], 4 * token);
  }
  return scoreOf([{ kind: 'drawn', numbers }]).all;
});
const mean = (all: readonly number[]): number => all.reduce((a, b) => a + b) / all.length;

test.each(['kld', 'kldMedian', 'kld99', 'sameTop', 'lnPplRatio'] as const)(
  'the standard error of %s matches its observed spread',
  (name) => {
    const values = scores.map((score) => score[name].value);
    const spread = Math.sqrt(mean(values.map((value) => (value - mean(values)) ** 2)));
    const ratio = mean(scores.map((score) => score[name].error)) / spread;
    expect(Math.abs(Math.log(ratio))).toBeLessThan(0.25);
  },
);

test('a trimmed divergence ignores the outliers, and is the mean without trimming', () => {
  const numbers = Float32Array.from(
    [3, 900, 1, 2, 4].flatMap((divergence) => [1, divergence, 0, 0]),
  );
  expect(trimmedDivergence([{ kind: '', numbers }], 0.2)).toBe(2.5);
  expect(trimmedDivergence([{ kind: '', numbers }], 0)).toBe(182);
});
