import { expect, test } from 'vitest';
import { estimatePeak, overflowDevice } from './overflow.ts';

// llama-perplexity printed NaN exactly for those marked 'cpu'.
test.each([
  ['F16', 64_000, undefined],
  ['F16', 67_000, 'cpu'],
  ['Q4_1', 67_000, 'cpu'],
  ['Q5_1', 67_000, 'cpu'],
  ['Q5_0', 8.2e6, undefined],
  ['Q8_0', 8.4e6, 'cpu'],
  ['Q4_K', 67_000, 'gpu'],
  ['Q6_K', 1e9, undefined],
  ['BF16', 1e9, undefined],
] as const)('%s with an activation of %d overflows on: %s', (type, peak, device) => {
  expect(overflowDevice(type, peak)).toBe(device);
});

test.each([1, 70, 100_000])('judges one spike per chunk alike in %d chunks', (chunks) => {
  const overflows = (spike: number) => {
    const meanSquares = new Float32Array(64).fill(1).fill(spike ** 2 / 512, 5, 6);
    return overflowDevice(
      'F16',
      estimatePeak(meanSquares, 1, Float32Array.of(512 * chunks), chunks),
    );
  };
  expect([overflows(8000), overflows(70_000)]).toEqual([undefined, 'cpu']);
});

test('finds large activations in a rarely used expert', () => {
  const meanSquares = new Float32Array(64).fill(1).fill(5000 ** 2, 32);
  expect(estimatePeak(meanSquares, 2, Float32Array.of(500_000, 20), 1000)).toBeGreaterThan(65504);
});
