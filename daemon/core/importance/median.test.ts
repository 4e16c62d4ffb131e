import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { medianOf } from './median.ts';

test('equals the middle of the sorted numbers, which it leaves unchanged', async () => {
  const number = fc.oneof(fc.float({ min: 0, noNaN: true }), fc.integer({ min: 0, max: 3 }));
  await fc.assert(
    fc.property(fc.array(number, { maxLength: 300, size: 'max' }), (list) => {
      const numbers = Float32Array.from(list);
      expect(medianOf(numbers)).toBe(numbers.toSorted()[list.length >> 1] ?? 0);
      expect([...numbers]).toEqual(list);
    }),
    { numRuns: 1000 },
  );
});

test.each([
  ['ascending', (at: number) => at],
  ['equal', () => 1],
  ['largest in the middle', (at: number) => Math.min(at, 4096 - at)],
])('finds the median of numbers that are %s', (_, numberAt) => {
  const numbers = Float32Array.from({ length: 4096 }, (_, at) => numberAt(at));
  expect(medianOf(numbers)).toBe(numbers.toSorted()[2048]);
});
