import { expect, test } from 'vitest';
import { factorsByTensor, scaleHalf } from './fold.ts';

function numberOf(bits: number): number {
  const [exponent, fraction] = [(bits >> 10) & 31, bits & 1023];
  return exponent === 0 ? fraction * 2 ** -24 : (1024 + fraction) * 2 ** (exponent - 25);
}

test.each([0.5, Math.fround(0.987), 1, 1.5, 2])(
  'multiplying any f16 by %d rounds to nearest',
  (factor) => {
    const wrong = Array.from({ length: 0x7c00 }, (_, bits) => bits).filter((bits) => {
      const scaled = scaleHalf(bits, factor);
      const distance = (to: number): number => Math.abs(numberOf(to) - numberOf(bits) * factor);
      const isBetter = (other: number): boolean =>
        distance(other) < distance(scaled) ||
        (distance(other) === distance(scaled) && other % 2 === 0);
      const neighbours = [scaled - 1, scaled + 1].filter((other) => other >= 0 && other < 0x7c00);
      const keepsSign = scaleHalf(bits | 0x8000, factor) === (scaled | 0x8000);
      return scaled >= 0x7c00 || neighbours.some(isBetter) || !keepsSign;
    });
    expect(wrong).toEqual([]);
  },
);

test('gate and up of each expert get their own factors', () => {
  const weight = {
    tensor: 'gate',
    joined: 'up',
    type: 'F32',
    isKeptF32: false,
    shape: [32, 4, 2],
  } as const;
  const all = Float32Array.from({ length: 9 }, (_, at) => at);
  expect(Object.fromEntries(factorsByTensor([{ weight, start: 1, count: 8 }], all))).toEqual({
    gate: Float32Array.of(1, 2, 5, 6),
    up: Float32Array.of(3, 4, 7, 8),
  });
});
