import { expect, test } from 'vitest';
import { checkedSteps, gainOf, isGain } from './judge.ts';

const before = Array.from({ length: 320 }, (_, token) => 1 + (token % 7));
const scaled = (factor: (token: number) => number): number[] =>
  before.map((each, token) => each * factor(token));

test('a small gain on every token counts', () => {
  const after = scaled(() => 0.99);
  expect(gainOf(before, after).value).toBeCloseTo(0.01, 9);
  expect(isGain(before, after)).toBe(true);
});

test('a huge gain on one token does not mask a small gain on all', () => {
  const withOutlier = before.with(0, 1000);
  const after = scaled(() => 0.8);
  const { value, error } = gainOf(withOutlier, after);
  expect(value).toBeLessThan(2 * error);
  expect(isGain(withOutlier, after)).toBe(true);
});

test.for<[string, number[]]>([
  ['no change', before],
  ['a loss', scaled(() => 1.01)],
  ['a gain on one passage', scaled((token) => (token < 32 ? 0 : 1))],
  ['a gain that one token outweighs', scaled(() => 0.5).with(0, 700)],
])('%s does not count as an improvement', ([, after]) => {
  expect(isGain(before, after)).toBe(false);
});

test('the last step is always checked', () => {
  expect([1, 3, 64].map(checkedSteps)).toEqual([[1], [1, 2, 3], [16, 32, 48, 64]]);
});
