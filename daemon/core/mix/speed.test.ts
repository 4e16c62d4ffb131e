import { expect, test } from 'vitest';
import { allocateWithin } from './speed.ts';

// Either item may get the one byte that is left; the first gains more, and takes longer for it.
const items = [
  [
    { bytes: 0, cost: 10, time: 1 },
    { bytes: 1, cost: 0, time: 3 },
  ],
  [
    { bytes: 0, cost: 8, time: 1 },
    { bytes: 1, cost: 0, time: 2 },
  ],
];

test.each([
  ['without a limit the cost decides', Infinity, [1, 0]],
  ['within the limit the cost decides', 4, [1, 0]],
  ['a tight limit forces a costlier choice', 3, [0, 1]],
  ['an unreachable limit still uses the whole budget', 1, [0, 1]],
])('allocation with a time limit: %s', (_, timeMax, chosen) => {
  expect(allocateWithin(timeMax, items, 1, 1)).toEqual(chosen);
});

test('of two types of one size the slower is taken only if there is time', () => {
  const item = [
    { bytes: 1, cost: 2, time: 1 },
    { bytes: 1, cost: 1, time: 3 },
  ];
  expect([3, 2].map((timeMax) => allocateWithin(timeMax, [item], 1, 0))).toEqual([[1], [0]]);
});
