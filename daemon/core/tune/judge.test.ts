import { expect, test } from 'vitest';
import { checkedSteps, gainOf, isGain } from './judge.ts';

const before = Array.from({ length: 320 }, (_, token) => 1 + (token % 7));

test('a small gain on every token counts', () => {
  const gain = gainOf(
    before,
    before.map((each) => 0.99 * each),
  );
  expect(gain.value).toBeCloseTo(0.01, 9);
  expect(isGain(gain)).toBe(true);
});

test('no change, a loss, and a gain on one passage do not', () => {
  const changes = [() => 1, () => 1.01, (token: number) => (token < 32 ? 0 : 1)];
  for (const change of changes) {
    expect(
      isGain(
        gainOf(
          before,
          before.map((each, token) => each * change(token)),
        ),
      ),
    ).toBe(false);
  }
});

test('the last step is always checked', () => {
  expect([1, 3, 64].map(checkedSteps)).toEqual([[1], [1, 2, 3], [16, 32, 48, 64]]);
});
