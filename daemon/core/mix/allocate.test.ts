import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { allocate, type Choice } from './allocate.ts';

const totalOf = (items: Choice[][], chosen: number[], key: keyof Choice): number =>
  items.reduce((sum, choices, item) => sum + Number(choices[Number(chosen[item])]?.[key]), 0);

/** By trying all. */
function leastCost([choices, ...rest]: Choice[][], budget: number): number {
  if (budget < 0) return Number.POSITIVE_INFINITY;
  if (choices === undefined) return 0;
  return Math.min(...choices.map(({ bytes, cost }) => cost + leastCost(rest, budget - bytes)));
}

const tensor = fc
  .tuple(fc.integer({ min: 1, max: 20 }), fc.integer({ min: 1, max: 1000 }))
  .map(([size, weight]) =>
    [3, 4, 5, 6].map((bits) => ({ bytes: size * bits, cost: weight * 4 ** -bits })),
  );

test('the allocation fits the budget, and is no worse than the optimum for one step less', async () => {
  const property = fc.property(
    fc.array(tensor, { minLength: 1, maxLength: 5 }),
    fc.nat(200),
    (items, more) => {
      const budget =
        totalOf(
          items,
          items.map(() => 0),
          'bytes',
        ) + more;
      const chosen = allocate(items, budget, budget);
      expect(totalOf(items, chosen, 'bytes')).toBeLessThanOrEqual(budget);
      expect(totalOf(items, chosen, 'cost')).toBeLessThanOrEqual(
        leastCost(items, budget - 20) + 1e-9,
      );
    },
  );
  await fc.assert(property, { numRuns: 200 });
});

test('skips a type that has more bits but more error', () => {
  const costs = [9, 1, 5].map((cost, at) => ({ cost, bytes: 10 + at }));
  expect(allocate([costs], 12, 1)).toEqual([1]);
});

test('unused budget beyond the slack is spent by swapping types', () => {
  const item = (bytes: number, gain: number): Choice[] => [
    { bytes: 0, cost: gain },
    { bytes, cost: 0 },
  ];
  const items = [item(6, 10), item(9, 5)];
  expect(allocate(items, 10, 4)).toEqual([1, 0]);
  expect(allocate(items, 10, 1)).toEqual([0, 1]);
});
