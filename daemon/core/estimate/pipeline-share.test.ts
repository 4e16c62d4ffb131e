import { expect, test } from 'vitest';
import { pipelineShare } from './pipeline-share.ts';

test('two micro-batches on two machines progress in three equal steps', () => {
  const after = (...passed: number[]): number => {
    const layers = passed.map((each) => ({ multiplications: 5, passed: each }));
    return pipelineShare({ chunks: 32, ubatchChunks: 16, layers, starts: [0, 1] });
  };
  const turns = [after(0, 0), after(16, 0), after(32, 16), after(32, 32)];
  expect(turns.map((share) => Math.round(300 * share))).toEqual([0, 100, 200, 300]);
  // The second machine is behind.
  expect(after(32, 0)).toBeCloseTo(1 / 3);
});

test('pipeline progress weights each layer by its work', () => {
  const layers = [
    { multiplications: 1, passed: 4 },
    { multiplications: 3, passed: 0 },
  ];
  expect(pipelineShare({ chunks: 4, ubatchChunks: 16, layers, starts: [0] })).toBe(0.25);
});
